package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/socket"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
)

// From manyConnections on, the kernel buffers only maxUnsent bytes for each further one. Its memory
// counts against a container's limit too.
const manyConnections, maxUnsent = 128, 128 << 10

// progressListener accepts connections within MaxConnections, whose writes fail only when the peer stops
// reading.
type progressListener struct {
	net.Listener
	s *Server
}

func (l progressListener) Accept() (net.Conn, error) {
	for s := l.s; ; {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if conn = socket.Wrap(conn); s.connections.Len() >= manyConnections {
			socket.LimitUnsent(conn, maxUnsent)
		}
		place, full := s.connections.Admit(conn)
		if full {
			s.refusalLog.Do(func() {
				s.log.Warn("closing connections: raise --max-connections, or find out which clients hold them", "limit", s.opts.MaxConnections)
			})
		}
		if place != nil {
			return &progressConn{Conn: conn, idle: s.opts.IdleTimeout, place: place}, nil
		}
	}
}

// placeOf returns the place of a connection that a progressListener has accepted.
func placeOf(c net.Conn) *conns.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	return c.(*progressConn).place
}

func connContext(ctx context.Context, c net.Conn) context.Context { return placeOf(c).Attach(ctx) }

func noteConnState(c net.Conn, state http.ConnState) { placeOf(c).SetState(state) }

// progressConn manages its own write deadline. It belongs below TLS, which does not survive an
// expired deadline.
type progressConn struct {
	net.Conn
	idle  time.Duration
	place *conns.Conn
	held  *[]byte // the start of a response, which is sent with the next write; from joinBuffers
}

// maxJoined is the longest body, in bytes, for which a copy costs less than a second packet.
const maxJoined = 32 << 10

var joinBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (c *progressConn) Close() error { return c.place.Close() }

// Write sends a body of 4 KiB to maxJoined in one packet with its header. net/http splits a response at
// 4 KiB, and each packet wakes the client.
func (c *progressConn) Write(b []byte) (int, error) {
	body := c.place.TakeBody()
	if c.held == nil && len(b) <= body && body <= maxJoined {
		c.held = joinBuffers.Get().(*[]byte)
		*c.held = append((*c.held)[:0], b...)
		return len(b), nil
	}
	if c.held == nil {
		return c.send(b)
	}
	joined, start := c.held, len(*c.held)
	c.held, *joined = nil, append(*joined, b...)
	defer joinBuffers.Put(joined)
	n, err := c.send(*joined)
	return max(n-start, 0), err
}

// send fails once the peer has accepted no byte for the idle time, however long all of b takes.
//
// It retries several times within that period instead of waiting once: Linux wakes a blocked writer
// only when a third of the send buffer is free, which takes a slow reader minutes, but a new
// attempt succeeds as soon as there is any space.
func (c *progressConn) send(b []byte) (written int, err error) {
	const attempts = 4
	for stalled := 0; stalled <= attempts; stalled++ {
		if err := c.SetWriteDeadline(time.Now().Add(c.idle / attempts)); err != nil {
			return written, err
		}
		var n int
		n, err = c.Conn.Write(b[written:])
		if written += n; !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if n > 0 {
			stalled = 0
		}
	}
	return written, err
}

// CloseWrite lets net/http half-close the connection, so that a client that is still sending
// receives the response instead of a reset.
func (c *progressConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return nil
}
