package socket

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"
)

// pair returns the two ends of a loopback connection.
func pair(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err == nil {
		far, err = l.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	return near, far
}

// The stream is longer than the socket's buffers, so writes are partial and both sides wait.
func TestStreamArrivesWhole(t *testing.T) {
	t.Parallel()
	near, far := pair(t)
	if err := near.SetWriteBuffer(16 << 10); err != nil {
		t.Fatal(err)
	}
	sent := make([]byte, 2<<20)
	for i := range sent {
		sent[i] = byte(i * i >> 9)
	}
	go func() {
		defer near.Close()
		w := Wrap(near)
		for piece := range slices.Chunk(sent, 100_000) {
			if n, err := w.Write(piece); n != len(piece) || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, len(piece), err)
			}
		}
	}()
	if got, err := io.ReadAll(Wrap(far)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(sent), err)
	}
}

// net/http and crypto/tls inspect these errors.
func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	t.Parallel()
	reset := func(_, far *net.TCPConn) error { return errors.Join(far.SetLinger(0), far.Close()) }
	expire := func(near, _ *net.TCPConn) error { return near.SetDeadline(time.Now()) }
	closeNear := func(near, _ *net.TCPConn) error { return near.Close() }
	for _, c := range []struct {
		op    string
		cause func(near, far *net.TCPConn) error
		want  error
	}{
		{"read", reset, syscall.ECONNRESET},
		{"read", expire, os.ErrDeadlineExceeded},
		{"read", closeNear, net.ErrClosed},
		{"write", func(near, _ *net.TCPConn) error { return near.CloseWrite() }, syscall.EPIPE},
		{"write", expire, os.ErrDeadlineExceeded},
		{"write", closeNear, net.ErrClosed},
	} {
		near, far := pair(t)
		conn := Wrap(near)
		if err := c.cause(near, far); err != nil {
			t.Fatal(err)
		}
		n, err := map[string]func([]byte) (int, error){"read": conn.Read, "write": conn.Write}[c.op](make([]byte, 1))
		got, ok := err.(*net.OpError)
		if n != 0 || !ok || got.Op != c.op || !errors.Is(err, c.want) || got.Timeout() != (c.want == os.ErrDeadlineExceeded) {
			t.Errorf("%s: %d bytes, %v; want %v", c.op, n, err, c.want)
		}
	}
}
