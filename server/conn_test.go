package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestWriteDeadlineMeasuresProgress(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		const read = 20
		go func() {
			for range read {
				<-time.After(DefaultIdleTimeout - time.Second)
				_, _ = theirs.Read(make([]byte, 1))
			}
		}()
		n, err := (&progressConn{Conn: ours, idle: DefaultIdleTimeout}).Write(make([]byte, 100))
		if n != read || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes to a peer that read %d and then stalled: %v", n, read, err)
		}
	})
}

// slowLink is a listener on whose connections the deadline expires after every 64 KiB.
type slowLink struct{ net.Listener }

func (l slowLink) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return slowConn{conn}, err
}

type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b[:min(len(b), 64<<10)])
	if err == nil && n < len(b) {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

func TestSlowDownloadIsNotCut(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		const size = 2 * testChunk
		if _, err := f.client.Put(t.Context(), "assets", "song", bytes.NewReader(make([]byte, size)), api.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		l := sim.Listen(t)
		go func() { _ = f.s.Serve(slowLink{l}) }() // the fixture shuts it down
		resp, err := f.http.Get(fmt.Sprintf("http://%s/objects/assets/song", l.Addr()))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if n, err := io.Copy(io.Discard, resp.Body); n != size || err != nil {
			t.Errorf("got %d of %d bytes: %v", n, size, err)
		}
	})
}
