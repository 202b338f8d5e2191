package api

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/server/internal/frames"
)

const (
	// upgradePause is how long an endpoint's offers are ignored after an upgrade or a compact call
	// failed there: something on the way may not carry the encoding.
	upgradePause = time.Minute
	// unwatchedWait is about how long a compact call waits before it watches its context. Watching
	// starts timers, which wake other threads, and most calls end sooner.
	unwatchedWait = 20 * time.Millisecond
	// unwatchedWrite is the longest request, in bytes, that an idle connection always takes at once.
	unwatchedWrite = 8 << 10
)

// compactCalls sends short calls in the encoding of package frames to the endpoints that offer it.
// A connection carries one call at a time, in the caller's goroutine. It is safe for concurrent use.
type compactCalls struct {
	pool   *inline
	offers []offer // by endpoint
}

// offer is what is known of one endpoint.
type offer struct {
	made   atomic.Bool
	paused atomic.Pointer[time.Time]
}

// pause returns the endpoint to HTTP for upgradePause.
func (o *offer) pause() {
	o.paused.Store(new(time.Now()))
	o.made.Store(false)
}

// newCompactCalls returns nil for a client whose requests go through the caller's transport.
func newCompactCalls(quick *http.Client, endpoints int) *compactCalls {
	if pool, ok := quick.Transport.(*inline); ok && canPeek {
		return &compactCalls{pool: pool, offers: make([]offer, endpoints)}
	}
	return nil
}

// noteOffer learns from a response over HTTP. cc may be nil.
func (cc *compactCalls) noteOffer(node int, resp *http.Response) {
	if cc == nil || cc.offers[node].made.Load() || !slices.Contains(resp.Header[frames.HeaderOffer], frames.Protocol) {
		return
	}
	o := &cc.offers[node]
	if at := o.paused.Load(); at != nil && time.Since(*at) < upgradePause {
		return
	}
	proxy, err := cc.pool.Proxy(resp.Request)
	o.made.Store(proxy == nil && err == nil)
}

// isShort reports whether a call is one for the compact encoding: its body is at hand and can be sent
// again, and its response is prompt and is read at once.
func (k *call) isShort(p *payload) bool {
	return !k.slow && !k.stream && k.consume != nil && strings.HasPrefix(k.path, frames.Prefix) &&
		(p.size == 0 || p.memory && p.rewind != nil && !p.large())
}

// attemptCompact is attempt in the compact encoding. Unless sent, the caller must use HTTP.
func (c *Client) attemptCompact(ctx context.Context, k *call, node int, p *payload) (_ *http.Response, sent bool, _ error) {
	if c.compact == nil || !c.compact.offers[node].made.Load() || !k.isShort(p) {
		return nil, false, nil
	}
	offer, to := &c.compact.offers[node], c.nodes.urls[node]
	req, err := c.request(ctx, k, to, p)
	if err != nil {
		return nil, true, err
	}
	delete(req.Header, "User-Agent") // that of the upgrade applies
	message := frames.Request{Method: k.method, Target: k.path, Header: req.Header, Length: req.ContentLength}
	if req.URL.RawQuery != "" {
		message.Target += "?" + req.URL.RawQuery
	}
	head, ok := message.Append(make([]byte, 0, 768))
	if !ok {
		return nil, false, nil
	}
	key, wait := frames.Protocol+" "+to.Scheme+"://"+to.Host+to.Path, c.opts.AnswerTimeout
	if k.hinted {
		wait = min(wait, c.leaders.timeout)
	}
	conn, err := c.compactConn(ctx, key, node, wait)
	if conn == nil && err == nil {
		offer.pause()
		return nil, false, nil
	}
	var resp *http.Response
	if err == nil {
		x := &compactExchange{conn: conn, ctx: ctx, wait: wait}
		defer x.end(c.compact.pool, key)
		k.unsent.Store(false)
		resp, err = x.roundTrip(head, req)
		if !k.hinted { // a hinted attempt is short, because another node can serve it
			x.wait = c.opts.IdleTimeout
		}
	}
	if err != nil {
		if !errors.Is(ctx.Err(), context.Canceled) {
			offer.pause()
		}
		return nil, true, connectionError(err, to.Host)
	}
	if resp.StatusCode == http.StatusUnauthorized && p.again(ctx) { // a proxy may be what adds the credentials
		offer.pause()
		return nil, false, nil
	}
	if err := c.checkCluster(node, resp); err != nil {
		offer.pause() // a new connection may lead elsewhere
		return nil, true, err
	}
	resp, err = c.accept(ctx, k, node, req, resp)
	return resp, true, err
}

// compactConn returns an upgraded connection, or neither that nor an error if the node refuses.
func (c *Client) compactConn(ctx context.Context, key string, node int, wait time.Duration) (*inlineConn, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	pool, to := c.compact.pool, c.nodes.urls[node]
	if conn := pool.reuse(key); conn != nil {
		return conn, nil
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	header := http.Header{"Connection": {"Upgrade"}, "Upgrade": {frames.Protocol}}
	req, err := c.request(ctx, &call{method: http.MethodGet, path: frames.Path, header: header}, to, &payload{})
	if err != nil {
		return nil, nil // the call itself reports it
	}
	conn, err := pool.take(ctx, to.Scheme+"://"+to.Host, to)
	if err != nil {
		return nil, err
	}
	unwatch := context.AfterFunc(ctx, func() { conn.Close() })
	resp, err := conn.exchange(req, wait)
	switch {
	case !unwatch():
		return nil, context.Cause(ctx)
	case err == nil && resp.StatusCode == http.StatusSwitchingProtocols && resp.Header.Get("Upgrade") == frames.Protocol:
		return conn, nil
	}
	conn.Close()
	return nil, err
}

// compactExchange is one call on an upgraded connection.
type compactExchange struct {
	conn    *inlineConn
	ctx     context.Context
	wait    time.Duration // for the next byte
	unwatch func() bool   // nil until ctx is watched
	body    *compactBody  // nil until the response has begun
}

// roundTrip sends a request, which has an encoded head, and reads the head of its response.
func (x *compactExchange) roundTrip(head []byte, req *http.Request) (*http.Response, error) {
	x.conn.in.R = x
	if err := x.send(head, req); err != nil {
		return nil, cmp.Or(context.Cause(x.ctx), err)
	}
	r, err := frames.ReadResponse(x.conn.r)
	if err != nil {
		return nil, err
	}
	x.body = &compactBody{in: x.conn.r, left: r.Length}
	return &http.Response{Status: strconv.Itoa(r.Status), StatusCode: r.Status, Header: r.Header, ContentLength: r.Length,
		Body: x.body, Request: req}, nil
}

func (x *compactExchange) send(head []byte, req *http.Request) error {
	if int64(len(head))+req.ContentLength > unwatchedWrite {
		x.watch()
		if err := x.conn.SetWriteDeadline(time.Now().Add(x.wait)); err != nil {
			return err
		}
		defer x.conn.SetWriteDeadline(time.Time{}) // it fails only on a closed connection
	}
	w := x.conn.w
	_, _ = w.Write(head) // Flush has the error
	if req.Body != nil {
		if _, err := io.CopyN(w, req.Body, req.ContentLength); err != nil {
			return err
		}
	}
	return w.Flush()
}

// watch has the end of ctx close the connection.
func (x *compactExchange) watch() { x.unwatch = context.AfterFunc(x.ctx, func() { x.conn.Close() }) }

// Read reads the connection, until ctx ends or no byte has come for x.wait.
func (x *compactExchange) Read(p []byte) (int, error) {
	start := time.Now()
	for {
		if x.ctx.Err() != nil {
			return 0, context.Cause(x.ctx)
		}
		earliest, latest := x.wait, x.wait
		if x.unwatch == nil {
			earliest, latest = min(x.wait, unwatchedWait/2), min(x.wait, unwatchedWait)
		}
		if err := x.conn.readUntil(start.Add(earliest), start.Add(latest)); err != nil {
			return 0, err
		}
		n, err := x.conn.Read(p)
		switch timedOut := errors.Is(err, os.ErrDeadlineExceeded); {
		case n > 0 && timedOut:
			return n, nil
		case err != nil && x.ctx.Err() != nil:
			return n, context.Cause(x.ctx)
		case !timedOut || x.unwatch != nil:
			return n, err
		}
		x.watch()
	}
}

// readUntil makes the read deadline one between two times. It keeps the last one if it can, because
// moving a timer wakes another thread.
func (c *inlineConn) readUntil(earliest, latest time.Time) error {
	if !c.deadline.Before(earliest) && !c.deadline.After(latest) {
		return nil
	}
	c.deadline = latest
	return c.SetReadDeadline(latest)
}

// end keeps the connection if the whole response was read, and else closes it.
func (x *compactExchange) end(pool *inline, key string) {
	x.conn.in.R = x.conn.Conn
	if (x.unwatch == nil || x.unwatch()) && x.body != nil && x.body.left == 0 {
		pool.put(key, x.conn)
		return
	}
	x.conn.Close()
	if x.body == nil && !x.conn.since.IsZero() && x.ctx.Err() == nil {
		pool.closeIdle(0) // as in inline.RoundTrip
	}
}

// compactBody is the body of a response.
type compactBody struct {
	in   *bufio.Reader
	left int64
}

func (b *compactBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	n, err := b.in.Read(p[:min(int64(len(p)), b.left)])
	if b.left -= int64(n); err == io.EOF && b.left > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func (b *compactBody) Close() error { return nil }
