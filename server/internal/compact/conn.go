package compact

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
	"github.com/skshohagmiah/bucketdb/server/internal/frames"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

// watchAfter is how long a request runs, at least, before the node watches for its client to leave.
// Watching takes a second goroutine, whose start and end cost a short request a tenth of its time.
const watchAfter = 50 * time.Millisecond

// conn is one upgraded connection.
type conn struct {
	net.Conn
	common  *http.Request // what its requests have in common
	cancel  context.CancelFunc
	renewed time.Time // when the read deadline was set

	reading wait.Mutex // guards in
	in      *bufio.Reader

	mu      sync.Mutex  // guards the fields below
	served  uint64      // counts the beginnings and the ends of requests, so it is odd during one
	watcher *time.Timer // nil unless it is set
}

func newConn(c net.Conn, in *bufio.Reader, upgrade *http.Request) *conn {
	ctx, cancel := context.WithCancel(conns.Of(upgrade.Context()).Context())
	common := &http.Request{Proto: frames.Protocol, ProtoMajor: upgrade.ProtoMajor, ProtoMinor: upgrade.ProtoMinor, Host: upgrade.Host,
		RemoteAddr: upgrade.RemoteAddr, TLS: upgrade.TLS, Header: http.Header{"User-Agent": upgrade.Header["User-Agent"]}}
	return &conn{Conn: c, in: in, common: common.WithContext(ctx), cancel: cancel}
}

// cut ends the connection and its request.
func (c *conn) cut() {
	c.cancel()
	_ = c.Close() // nothing is buffered
}

// serve confirms the upgrade, and serves requests until the connection or closing ends.
func (c *conn) serve(closing context.Context, h http.Handler) error {
	_, err := io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+frames.Protocol+"\r\n\r\n")
	w, place := &responseWriter{conn: c, header: http.Header{}}, conns.Of(c.common.Context())
	// The deadline is set first, so that it cannot replace the one of a shutdown.
	for err == nil && c.renewDeadline() == nil && closing.Err() == nil {
		var r *http.Request
		place.SetState(http.StateIdle)
		ctx, end := context.WithCancel(c.common.Context())
		if r, err = c.readRequest(ctx); err == nil {
			place.SetState(http.StateActive)
			c.step()
			err = w.serve(h, r)
			c.step()
		}
		end()
	}
	return err
}

// renewDeadline gives the client nearly rest.KeepAliveTimeout for its next request.
func (c *conn) renewDeadline() error {
	if time.Since(c.renewed) < rest.KeepAliveTimeout/64 {
		return nil
	}
	c.renewed = time.Now()
	return c.SetReadDeadline(c.renewed.Add(rest.KeepAliveTimeout))
}

// readRequest returns the request that the next message stands for. Its body is in memory, and is
// smaller than the headers of HTTP may be.
func (c *conn) readRequest(ctx context.Context) (*http.Request, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	m, err := frames.ReadRequest(c.in)
	if err != nil {
		return nil, err
	}
	r := c.common.WithContext(ctx)
	r.Method, r.RequestURI, r.Header, r.ContentLength, r.Body = m.Method, m.Target, m.Header, m.Length, http.NoBody
	r.Header["User-Agent"] = c.common.Header["User-Agent"]
	if r.URL, err = m.URL(); err == nil && m.Length > 0 {
		body := make([]byte, m.Length)
		_, err = io.ReadFull(c.in, body)
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return r, err
}

// step notes the beginning or the end of a request. A series of short ones sets no timer for each.
func (c *conn) step() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.served++; c.watcher == nil {
		c.lookLater()
	}
}

// lookLater watches the current request if it still runs after watchAfter. The caller holds mu.
func (c *conn) lookLater() {
	if c.watcher = nil; c.served%2 == 0 {
		return
	}
	request := c.served
	c.watcher = time.AfterFunc(watchAfter, func() {
		c.mu.Lock()
		slow := c.served == request
		if c.watcher = nil; !slow {
			c.lookLater()
		}
		c.mu.Unlock()
		if slow {
			c.watch()
		}
	})
}

// watch ends the current request if its client leaves. It returns by the client's next request.
func (c *conn) watch() {
	c.reading.Lock()
	defer c.reading.Unlock()
	if _, err := c.in.Peek(1); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.cancel()
	}
}
