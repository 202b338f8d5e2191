// Package proxy forwards TCP connections for tests and benchmarks: Proxy hangs, cuts and refuses
// them on demand, and Delay adds a round-trip time.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package proxy

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// Proxy passes TCP connections on to a target. It is safe for concurrent use.
type Proxy struct {
	CutAt atomic.Int64 // after so many bytes in one direction a connection is cut; <0: never
	Back  atomic.Bool  // the direction: from the target, not to it
	Dials atomic.Int64 // how many connections came

	target string
	l      net.Listener

	mu    sync.Mutex // guards what follows
	conns []net.Conn
	dead  bool
	gate  chan struct{} // while set, nothing is passed on
}

// New listens on loopback until the test ends.
func New(t testing.TB, target string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{target: target, l: l}
	p.CutAt.Store(-1)
	go p.run()
	t.Cleanup(p.Die)
	return p
}

// Addr is where to reach it.
func (p *Proxy) Addr() string { return p.l.Addr().String() }

// Cut breaks the connections that are; new ones are taken.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		_ = c.Close()
	}
	p.conns = nil
}

// Die refuses connections, and breaks those that are.
func (p *Proxy) Die() {
	p.mu.Lock()
	p.dead = true
	p.mu.Unlock()
	_ = p.l.Close()
	p.Cut()
	p.Resume() // after the cut, so that no byte that was held back arrives
}

// track records a connection for Cut. It reports false if the proxy has died since it accepted
// the connection.
func (p *Proxy) track(in, out net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.dead {
		p.conns = append(p.conns, in, out)
	}
	return !p.dead
}

// Hang stops all bytes without closing anything.
func (p *Proxy) Hang() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gate == nil {
		p.gate = make(chan struct{})
	}
}

// Resume ends Hang.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gate != nil {
		close(p.gate)
		p.gate = nil
	}
}

func (p *Proxy) wait() {
	p.mu.Lock()
	gate := p.gate
	p.mu.Unlock()
	if gate != nil {
		<-gate
	}
}

func (p *Proxy) run() {
	for {
		in, err := p.l.Accept()
		if err != nil {
			return
		}
		p.Dials.Add(1)
		out, err := net.Dial("tcp", p.target)
		if err != nil {
			_ = in.Close()
			continue
		}
		end := func() { _ = in.Close(); _ = out.Close() }
		if !p.track(in, out) {
			end()
			return
		}
		go p.pass(out, in, false, end)
		go p.pass(in, out, true, end)
	}
}

func (p *Proxy) pass(dst, src net.Conn, back bool, end func()) {
	defer end()
	passed := int64(0)
	buf := make([]byte, 32<<10)
	for {
		k, err := src.Read(buf)
		p.wait()
		if limit := p.CutAt.Load(); limit >= 0 && back == p.Back.Load() && passed+int64(k) > limit {
			_, _ = dst.Write(buf[:max(limit-passed, 0)])
			return
		}
		passed += int64(k)
		if _, werr := dst.Write(buf[:k]); werr != nil || err != nil {
			return
		}
	}
}
