package api

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
)

const (
	// inlineBuffer has room for a head and a body that is kept in the metadata.
	inlineBuffer = 20 << 10
	// maxHead bounds the head of an answer, in bytes.
	maxHead = 1 << 20
)

// inline is an http.RoundTripper for short calls that runs in the caller's goroutine.
// http.Transport hands each call to two other goroutines, and those wake-ups cost a mount's
// sequential requests a tenth of their time. net/http still writes and parses HTTP/1.1.
//
// It writes the whole request before it reads: so that must not block, and must fit the system's buffers. It is safe for concurrent use.
type inline struct {
	*transport // has the settings, and takes what goes by way of a proxy

	mu    sync.Mutex               // guards what follows
	idle  map[string][]*inlineConn // by scheme and host; the one used last comes last
	sweep *time.Timer              // set while there are any
}

// inlineConn is a connection that has no goroutine.
type inlineConn struct {
	net.Conn
	tcp   net.Conn         // below TLS
	empty func() bool      // reports whether a Read of tcp would wait
	in    io.LimitedReader // below r
	r     *bufio.Reader
	w     *bufio.Writer
	since time.Time // it is idle
	// deadline is the last that readUntil has set.
	deadline time.Time
}

// Close ends the connection without TLS's goodbye (close_notify). That is a write, which may block, and until it is done reads go on:
// what the other side says to the goodbye would be taken for the answer to a call that was given up.
func (c *inlineConn) Close() error { return c.tcp.Close() }

func newInline(t *transport) *inline {
	return &inline{transport: t, idle: map[string][]*inlineConn{}}
}

// RoundTrip is http.RoundTripper's. It repeats nothing.
func (t *inline) RoundTrip(req *http.Request) (*http.Response, error) {
	if proxy, err := t.Proxy(req); proxy != nil || err != nil || !canPeek {
		return t.transport.RoundTrip(req)
	}
	ctx, key := req.Context(), req.URL.Scheme+"://"+req.URL.Host
	c, err := traceConnection(ctx, req.URL.Host, func() (*inlineConn, error) { return t.take(ctx, key, req.URL) })
	if err != nil {
		return nil, err
	}
	b := &inlineBody{t: t, key: key, c: c, ctx: ctx, unwatch: context.AfterFunc(ctx, func() { c.Close() })}
	resp, err := c.exchange(req, t.ResponseHeaderTimeout)
	if err != nil {
		if !c.since.IsZero() && ctx.Err() == nil {
			t.closeIdle(0) // they may all have ended unseen, with their host, and each would cost an attempt
		}
		return nil, b.end(err)
	}
	b.body, b.last = resp.Body, resp.Close
	if resp.Body == http.NoBody {
		_ = b.end(io.EOF)
		return resp, nil
	}
	resp.Body = b
	return resp, nil
}

// exchange sends a request and reads the head of its answer, within a time.
func (c *inlineConn) exchange(req *http.Request, within time.Duration) (resp *http.Response, err error) {
	if err := c.SetDeadline(time.Now().Add(within)); err != nil {
		return nil, err
	}
	// Given the bufio.Writer itself, Write would send the head as a packet of its own.
	if err := req.Write(wholeWriter{c.w}); err != nil {
		return nil, err
	}
	if err := c.w.Flush(); err != nil {
		return nil, err
	}
	c.in.N = maxHead
	for resp == nil || resp.StatusCode < http.StatusOK && !isUpgrade(resp) {
		if resp, err = http.ReadResponse(c.r, req); err != nil {
			return nil, err
		}
	}
	c.in.N = math.MaxInt64
	return resp, c.SetDeadline(time.Time{})
}

// isUpgrade reports whether a response grants the upgrade that its request asked for.
func isUpgrade(resp *http.Response) bool {
	return resp.StatusCode == http.StatusSwitchingProtocols && resp.Request.Header["Upgrade"] != nil
}

type wholeWriter struct{ *bufio.Writer }

// take returns an idle connection that the other side has not ended, or a new one.
func (t *inline) take(ctx context.Context, key string, to *url.URL) (*inlineConn, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if c := t.reuse(key); c != nil {
		return c, nil
	}
	return t.dial(ctx, to)
}

// reuse returns an idle connection that the other side has not ended, or nil.
func (t *inline) reuse(key string) *inlineConn {
	for {
		t.mu.Lock()
		idle := t.idle[key]
		if len(idle) == 0 {
			t.mu.Unlock()
			return nil
		}
		c := idle[len(idle)-1]
		t.idle[key] = slices.Delete(idle, len(idle)-1, len(idle))
		t.mu.Unlock()
		if c.quiet() {
			return c
		}
		c.Close()
	}
}

// quiet reports whether nothing has come since the last answer, not the end either.
func (c *inlineConn) quiet() bool { return c.empty() && c.r.Buffered() == 0 }

// peeker returns a function that reports whether a Read of conn would wait.
func peeker(conn net.Conn) (func() bool, error) {
	if p, ok := conn.(inject.Peeker); ok {
		return p.NothingToRead, nil
	}
	raw, err := conn.(syscall.Conn).SyscallConn()
	return func() bool {
		empty := false
		err := raw.Control(func(fd uintptr) { empty = nothingToRead(fd) })
		return err == nil && empty
	}, err
}

func (t *inline) dial(ctx context.Context, to *url.URL) (*inlineConn, error) {
	port := to.Port()
	if port == "" {
		port = to.Scheme // is the name of its port
	}
	connect := t.DialContext
	if to.Scheme == "https" {
		connect = t.DialTLSContext
	}
	conn, err := connect(ctx, "tcp", net.JoinHostPort(to.Hostname(), port))
	if err != nil {
		return nil, err
	}
	tcp := conn
	if secure, ok := conn.(*tls.Conn); ok {
		tcp = secure.NetConn()
	}
	empty, err := peeker(tcp.(*watchedConn).Conn)
	if err != nil {
		tcp.Close()
		return nil, err
	}
	c := &inlineConn{Conn: conn, tcp: tcp, empty: empty, in: io.LimitedReader{R: conn}, w: bufio.NewWriterSize(conn, inlineBuffer)}
	c.r = bufio.NewReaderSize(&c.in, inlineBuffer)
	return c, nil
}

// put keeps a connection for the next request, unless there are enough.
func (t *inline) put(key string, c *inlineConn) {
	c.since = time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.idle[key]) >= t.MaxIdleConnsPerHost {
		c.Close()
		return
	}
	t.idle[key] = append(t.idle[key], c)
	if t.sweep == nil {
		t.sweep = time.AfterFunc(t.IdleConnTimeout/2, func() { t.closeIdle(t.IdleConnTimeout / 2) })
	}
}

// CloseIdleConnections is what http.Client looks for.
func (t *inline) CloseIdleConnections() {
	t.closeIdle(0)
	t.transport.CloseIdleConnections()
}

// closeIdle closes the connections that were not used for a time.
func (t *inline) closeIdle(unused time.Duration) {
	var old []*inlineConn
	t.mu.Lock()
	for key, idle := range t.idle {
		n := 0
		for n < len(idle) && time.Since(idle[n].since) >= unused {
			n++
		}
		old = append(old, idle[:n]...)
		if t.idle[key] = slices.Delete(idle, 0, n); n == len(idle) {
			delete(t.idle, key)
		}
	}
	switch {
	case len(t.idle) > 0:
		t.sweep.Reset(t.IdleConnTimeout / 2)
	case t.sweep != nil:
		t.sweep.Stop()
		t.sweep = nil
	}
	t.mu.Unlock()
	for _, c := range old {
		c.Close()
	}
}

// inlineBody is the body of an answer, at whose end the connection is free. It is for one goroutine; ctx ends a Read.
type inlineBody struct {
	t       *inline
	key     string
	c       *inlineConn
	ctx     context.Context
	unwatch func() bool
	body    io.Reader
	last    bool  // the other side takes no further request
	err     error // with which it ended
}

func (b *inlineBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.body.Read(p)
	if err != nil {
		err = b.end(err)
	}
	return n, err
}

var errBodyClosed = errors.New("the response body was closed")

// Close costs the connection where the body was not read to its end.
func (b *inlineBody) Close() error {
	if b.err == nil {
		_ = b.end(errBodyClosed)
	}
	return nil
}

// end gives the connection back after io.EOF of the body, else closes it, and returns the error to tell.
func (b *inlineBody) end(err error) error {
	whole := err == io.EOF && b.body != nil
	if b.unwatch() && whole && !b.last {
		b.t.put(b.key, b.c)
	} else {
		b.c.Close()
	}
	if !whole && b.ctx.Err() != nil {
		err = context.Cause(b.ctx)
	}
	b.err = err
	return err
}
