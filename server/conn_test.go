package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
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
		f := newFixture(t, Options{AllowAnonymous: true})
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

// countingLink is a listener that counts the writes to its connections.
type countingLink struct {
	net.Listener
	writes *atomic.Int64
}

func (l countingLink) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countingConn{conn, l.writes}, err
}

type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

func TestShortResponseIsOneWrite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, l, writes := newFixture(t, Options{AllowAnonymous: true}), sim.Listen(t), new(atomic.Int64)
		go func() { _ = f.s.Serve(countingLink{l, writes}) }() // the fixture shuts it down
		url := fmt.Sprintf("http://%s/objects/assets/short", l.Addr())
		for _, size := range []int{1, 3900, 4095, 4096, 4097, 7900, 8192, 16 << 10, maxJoined, maxJoined + 1} {
			data := testrand.Bytes(1, size)
			_, err := f.client.Put(t.Context(), "assets", "short", bytes.NewReader(data), api.PutOptions{})
			check(t, err)
			head, err := f.http.Head(url)
			check(t, err)
			check(t, head.Body.Close())
			writes.Store(0)
			resp, err := f.http.Get(url)
			check(t, err)
			got, err := io.ReadAll(resp.Body)
			if check(t, errors.Join(err, resp.Body.Close())); !bytes.Equal(got, data) {
				t.Errorf("%d bytes arrived as %d others", size, len(got))
			}
			if n := writes.Load(); size >= 4<<10 && size <= maxJoined && n != 1 {
				t.Errorf("%d bytes took %d writes, want 1", size, n)
			}
		}
	})
}
