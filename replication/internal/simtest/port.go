package simtest

import (
	"math"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/peeruser"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// Port is a listener in a simulation. Its settings apply to each of its connections, including
// those that are open already. It is safe for concurrent use.
type Port struct {
	net.Listener

	accepted              atomic.Int64
	readLimit, writeLimit atomic.Int64 // in bytes
	readRate              atomic.Int64 // in bytes a second; 0 is unlimited
}

// Listen opens a port of a process.
func Listen(t testing.TB, process *sim.Process) *Port {
	t.Helper()
	l, err := process.Env().ListenTCP(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Port{Listener: l}
	p.readLimit.Store(math.MaxInt64)
	p.writeLimit.Store(math.MaxInt64)
	return p
}

// Address returns the host:port to dial.
func (p *Port) Address() string { return p.Addr().String() }

// Accepted returns the number of connections so far.
func (p *Port) Accepted() int64 { return p.accepted.Load() }

// CutAfterReading closes a connection when it would receive more than n bytes in all.
func (p *Port) CutAfterReading(n int64) { p.readLimit.Store(n) }

// CutAfterWriting closes a connection when it would send more than n bytes in all.
func (p *Port) CutAfterWriting(n int64) { p.writeLimit.Store(n) }

// SetReadRate limits what a connection receives in a second.
func (p *Port) SetReadRate(bytes int64) { p.readRate.Store(bytes) }

// Accept implements net.Listener.
func (p *Port) Accept() (net.Conn, error) {
	c, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	p.accepted.Add(1)
	return &conn{Conn: c, port: p}, nil
}

type conn struct {
	net.Conn
	port          *Port
	read, written atomic.Int64
}

// PeerUID implements peeruser.Simulated.
func (c *conn) PeerUID() int { return c.Conn.(peeruser.Simulated).PeerUID() }

// admit counts n more bytes, and returns how many of them are within the limit.
func admit(count *atomic.Int64, n int, limit int64) int {
	before := count.Add(int64(n)) - int64(n)
	return int(min(max(limit-before, 0), int64(n)))
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if rate := c.port.readRate.Load(); rate > 0 {
		time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
	}
	admitted := admit(&c.read, n, c.port.readLimit.Load())
	if admitted < n {
		_ = c.Close() // it may be closed already
		if admitted == 0 {
			err = net.ErrClosed
		}
	}
	return admitted, err
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b[:admit(&c.written, len(b), c.port.writeLimit.Load())])
	if err == nil && n < len(b) {
		_ = c.Close() // it may be closed already
		err = net.ErrClosed
	}
	return n, err
}
