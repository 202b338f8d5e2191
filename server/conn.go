package server

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/socket"
)

// From manyConnections on, the kernel buffers only maxUnsent bytes for each further one. Its memory
// counts against a container's limit too.
const manyConnections, maxUnsent = 128, 128 << 10

// progressListener accepts connections whose writes fail only when the peer stops reading.
type progressListener struct {
	net.Listener
	idle time.Duration
	open *atomic.Int64 // the server's connections
}

func (l progressListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if conn = socket.Wrap(conn); l.open.Load() >= manyConnections {
		socket.LimitUnsent(conn, maxUnsent)
	}
	return &progressConn{Conn: conn, idle: l.idle}, nil
}

// progressConn manages its own write deadline. It belongs below TLS, which does not survive an
// expired deadline.
type progressConn struct {
	net.Conn
	idle time.Duration
}

// Write fails once the peer has accepted no byte for the idle time, however long all of b takes.
//
// It retries several times within that period instead of waiting once: Linux wakes a blocked writer
// only when a third of the send buffer is free, which takes a slow reader minutes, but a new
// attempt succeeds as soon as there is any space.
func (c *progressConn) Write(b []byte) (written int, err error) {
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
