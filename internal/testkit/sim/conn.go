package sim

import (
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// window is how many unread bytes a stream holds before its writer waits.
const window = 1 << 20

// stream is one direction of a connection. Network.mu guards it.
type stream struct {
	link               link
	readable, writable wait.Signal

	segments []segment
	unread   int
	// end is what the reader gets after the segments, from endsAt on: io.EOF or ECONNRESET.
	end    error
	endsAt time.Time
	// refusedAt, unless zero, is when the writer learns that the reader is gone.
	refusedAt time.Time
}

type segment struct {
	data      []byte
	arrivesAt time.Time
}

// finish ends the stream behind the bytes that were written.
func (s *stream) finish(end error, at time.Time) {
	if s.end == nil {
		s.end, s.endsAt = end, at
	}
	s.readable.Notify()
}

// refuse discards what is unread, and fails the writes from a time on.
func (s *stream) refuse(at time.Time) {
	if s.refusedAt.IsZero() {
		s.refusedAt = at
	}
	s.segments, s.unread = nil, 0
	s.writable.Notify()
}

// reset breaks the stream at both ends.
func (s *stream) reset() {
	s.refuse(time.Now())
	s.end = nil // the reader must not take the part that it got for the whole
	s.finish(syscall.ECONNRESET, time.Now())
}

// conn is one end of a connection.
type conn struct {
	net           *Network
	owner         *Process
	local, remote netip.AddrPort
	in, out       *stream
	dialed        link

	reading, writing wait.Mutex // held during a call, so that concurrent calls do not interleave

	// Network.mu guards the fields below.
	readDeadline, writeDeadline time.Time
	closed                      bool
}

// newConnPair returns both ends of a connection. The caller holds n.mu.
func (n *Network) newConnPair(a, b *Process, atA, atB netip.AddrPort) (near, far *conn) {
	newStream := func(l link) *stream { return &stream{link: l, readable: wait.NewSignal(), writable: wait.NewSignal()} }
	there, back := newStream(link{a.host, b.host}), newStream(link{b.host, a.host})
	near = &conn{net: n, owner: a, local: atA, remote: atB, in: back, out: there, dialed: there.link}
	far = &conn{net: n, owner: b, local: atB, remote: atA, in: there, out: back, dialed: there.link}
	n.conns[near], n.conns[far] = struct{}{}, struct{}{}
	return near, far
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// await releases Network.mu until a signal comes or the earlier of two times, which may be zero.
func (c *conn) await(signal wait.Signal, until, deadline time.Time) {
	c.net.mu.Unlock()
	defer c.net.mu.Lock()
	if until.IsZero() || !deadline.IsZero() && deadline.Before(until) {
		until = deadline
	}
	if until.IsZero() {
		<-signal
		return
	}
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-signal:
	case <-timer.C:
	}
}

func hasCome(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// usable returns the error of a call on a closed connection or after its deadline.
func (c *conn) usable(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return opError(op, c.remote, net.ErrClosed)
	case hasCome(deadline):
		return opError(op, c.remote, os.ErrDeadlineExceeded)
	}
	return nil
}

// nextArrival returns when a Read has something to return, or zero if that is not foreseeable.
func (c *conn) nextArrival() time.Time {
	switch s := c.in; {
	case !c.net.reaches(s.link) || c.net.links[c.dialed].firewalled || s.link.from.paused || s.link.to.paused:
		return time.Time{}
	case len(s.segments) > 0:
		return s.segments[0].arrivesAt
	default:
		return s.endsAt
	}
}

// PeerUID implements peeruser.Simulated. All processes of a simulation have one user.
func (c *conn) PeerUID() int { return os.Geteuid() }

// NothingToRead implements inject.Peeker.
func (c *conn) NothingToRead() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return !c.closed && !hasCome(c.nextArrival())
}

func (c *conn) Read(b []byte) (n int, err error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		if err := c.usable("read", c.readDeadline); err != nil || len(b) == 0 {
			return 0, err
		}
		next := c.nextArrival()
		if hasCome(next) {
			break
		}
		c.await(c.in.readable, next, c.readDeadline)
	}
	s := c.in
	for n < len(b) && len(s.segments) > 0 && hasCome(s.segments[0].arrivesAt) {
		first := &s.segments[0]
		copied := copy(b[n:], first.data)
		if n, first.data = n+copied, first.data[copied:]; len(first.data) == 0 {
			*first, s.segments = segment{}, s.segments[1:]
		}
	}
	switch {
	case n > 0:
		s.unread -= n
		s.writable.Notify()
		return n, nil
	case s.end == io.EOF:
		return 0, io.EOF
	}
	return 0, opError("read", c.remote, s.end)
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for s := c.out; ; {
		if err := c.usable("write", c.writeDeadline); err != nil {
			return n, err
		}
		var refusedAt time.Time
		if c.net.reaches(c.in.link) {
			refusedAt = s.refusedAt
		}
		if hasCome(refusedAt) || s.end == io.EOF {
			return n, opError("write", c.remote, syscall.EPIPE)
		}
		if part := b[n:min(len(b), n+window-s.unread)]; len(part) > 0 {
			if s.refusedAt.IsZero() {
				s.segments = append(s.segments, segment{slices.Clone(part), time.Now().Add(c.net.latency(s.link))})
				s.readable.Notify()
			}
			s.link.from.traffic.add(len(part))
			s.link.to.traffic.add(len(part))
			n, s.unread = n+len(part), s.unread+len(part)
		}
		if n == len(b) {
			return n, nil
		}
		c.await(s.writable, refusedAt, c.writeDeadline)
	}
}

// CloseWrite ends the outgoing direction only, as net.TCPConn's does.
func (c *conn) CloseWrite() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.out.finish(io.EOF, time.Now().Add(c.net.latency(c.out.link)))
	return nil
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return opError("close", c.remote, net.ErrClosed)
	}
	c.close()
	return nil
}

func (c *conn) close() {
	noticed := time.Now().Add(c.net.latency(c.out.link))
	c.closed = true
	c.out.finish(io.EOF, noticed)
	c.in.refuse(noticed)
	c.in.readable.Notify()
	c.out.writable.Notify()
	delete(c.net.conns, c)
}

func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.setDeadline(&c.readDeadline, t, c.in.readable)
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.setDeadline(&c.writeDeadline, t, c.out.writable)
}

func (c *conn) setDeadline(deadline *time.Time, t time.Time, waiter wait.Signal) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	*deadline = t
	waiter.Notify()
	return c.usable("set", time.Time{})
}
