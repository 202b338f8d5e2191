package proxy

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// dialEcho connects to an echo server through a Delay. The connection has a deadline of a minute.
func dialEcho(t *testing.T, roundTrip time.Duration) (*net.TCPConn, *Delay) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		if c, err := l.Accept(); err == nil {
			defer c.Close()
			_, _ = io.Copy(c, c) // the client notices missing bytes
		}
	}()
	d, err := NewDelay(l.Addr().String(), roundTrip)
	check(t, err)
	t.Cleanup(d.Close)
	c, err := net.Dial("tcp", d.Addr())
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	check(t, c.SetDeadline(time.Now().Add(time.Minute)))
	return c.(*net.TCPConn), d
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDelayAddsRoundTripToEveryExchange(t *testing.T) {
	for _, roundTrip := range []time.Duration{0, time.Millisecond, 10 * time.Millisecond} {
		c, _ := dialEcho(t, roundTrip)
		for i := range byte(20) {
			start, buf := time.Now(), []byte{i}
			_, err := c.Write(buf)
			check(t, err)
			_, err = io.ReadFull(c, buf)
			check(t, err)
			if took := time.Since(start); took < roundTrip || buf[0] != i {
				t.Fatalf("round trip %v: byte %d came back as %d after %v", roundTrip, i, buf[0], took)
			}
		}
	}
}

// A proxy that slept once for each buffer would need over four minutes and miss the deadline.
func TestDelayPipelinesStreamInOrder(t *testing.T) {
	c, _ := dialEcho(t, time.Second)
	sent := make([]byte, 2*maxSegments*segmentSize+1)
	rand.Read(sent)
	written := make(chan error, 1)
	go func() {
		_, err := c.Write(sent)
		written <- errors.Join(err, c.CloseWrite())
	}()
	got, err := io.ReadAll(c)
	check(t, err)
	check(t, <-written)
	if !bytes.Equal(got, sent) {
		t.Fatalf("the %d bytes received differ from the %d sent", len(got), len(sent))
	}
}

func TestDelayCloseDropsBytesInFlight(t *testing.T) {
	c, d := dialEcho(t, time.Hour)
	_, err := c.Write(make([]byte, 1<<10))
	check(t, err)
	d.Close()
	if n, err := c.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read after Close: %d bytes, %v", n, err)
	}
}
