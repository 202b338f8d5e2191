package api

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/server/internal/readwire"
)

const (
	// upgradePause is how long an endpoint's offers are ignored after an upgrade or a compact read
	// failed there: something on the way may not carry the encoding.
	upgradePause = time.Minute
	// unwatchedWait is how long a compact read waits before it watches its context. Watching starts
	// timers, which wake other threads, and most reads end sooner.
	unwatchedWait = 20 * time.Millisecond
)

// compactReads sends ReadRange in the encoding of package readwire to the endpoints that offer it.
// A connection carries one read at a time, in the caller's goroutine. It is safe for concurrent use.
type compactReads struct {
	pool   *inline
	offers []offer // by endpoint
}

// offer is what is known of one endpoint.
type offer struct {
	made   atomic.Bool
	paused atomic.Pointer[time.Time]
}

// pause returns the endpoint to REST for upgradePause.
func (o *offer) pause() {
	o.paused.Store(new(time.Now()))
	o.made.Store(false)
}

// newCompactReads returns nil for a client whose requests go through the caller's transport.
func newCompactReads(quick *http.Client, endpoints int) *compactReads {
	if pool, ok := quick.Transport.(*inline); ok && canPeek {
		return &compactReads{pool: pool, offers: make([]offer, endpoints)}
	}
	return nil
}

// noteOffer learns from the REST response to a read. cr may be nil.
func (cr *compactReads) noteOffer(node int, resp *http.Response) {
	if cr == nil || resp.Header.Get(readwire.HeaderOffer) != readwire.Protocol {
		return
	}
	o := &cr.offers[node]
	if at := o.paused.Load(); at != nil && time.Since(*at) < upgradePause {
		return
	}
	proxy, err := cr.pool.Proxy(resp.Request)
	o.made.Store(proxy == nil && err == nil)
}

// attemptCompact is attempt in the compact encoding. Unless sent, the caller must use REST.
func (c *Client) attemptCompact(ctx context.Context, k *call, node int, p *payload) (_ *http.Response, sent bool, _ error) {
	if k.read == nil || c.compact == nil || !c.compact.offers[node].made.Load() {
		return nil, false, nil
	}
	req, err := c.request(ctx, k, c.nodes.urls[node], p)
	if err != nil {
		return nil, true, err
	}
	delete(req.Header, "Range")
	delete(req.Header, HeaderGrant)  // a read spends none
	delete(req.Header, "User-Agent") // that of the upgrade applies
	message := *k.read
	message.Header = req.Header
	encoded, ok := message.Append(make([]byte, 0, 256))
	if !ok || c.opts.Authorize != nil && req.URL.RawQuery != k.query.Encode() {
		return nil, false, nil
	}
	key, wait := readwire.Protocol+" "+req.URL.Scheme+"://"+req.URL.Host+c.nodes.urls[node].Path, c.opts.AnswerTimeout
	if k.hinted {
		wait = min(wait, c.leaders.timeout)
	}
	conn, err := c.compactConn(ctx, key, node, wait)
	if conn == nil && err == nil {
		c.compact.offers[node].pause()
		return nil, false, nil
	}
	var resp *http.Response
	if err == nil {
		x := &compactExchange{conn: conn, ctx: ctx, wait: wait}
		defer x.end(c.compact.pool, key)
		resp, err = x.roundTrip(encoded)
		if !k.hinted { // a hinted attempt is short, because another node can serve it
			x.wait = c.opts.IdleTimeout
		}
	}
	if err != nil {
		if !errors.Is(ctx.Err(), context.Canceled) {
			c.compact.offers[node].pause()
		}
		return nil, true, connectionError(err, req.URL.Host)
	}
	// A proxy may be what adds the credentials, and only REST tells a recovered cluster from another.
	if resp.StatusCode == http.StatusUnauthorized || c.checkCluster(node, resp) != nil {
		c.compact.offers[node].pause()
		return nil, false, nil
	}
	c.notePace(ctx, node, resp)
	err = checkResponse(k, resp)
	if c.noteHints(k, node, resp, err); err != nil {
		return nil, true, err
	}
	return resp, true, k.consume(resp)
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
	header := http.Header{"Connection": {"Upgrade"}, "Upgrade": {readwire.Protocol}}
	req, err := c.request(ctx, &call{method: http.MethodGet, path: readwire.Path, header: header}, to, &payload{})
	if err != nil {
		return nil, nil // the read itself reports it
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
	case err == nil && resp.StatusCode == http.StatusSwitchingProtocols && resp.Header.Get("Upgrade") == readwire.Protocol:
		return conn, nil
	}
	conn.Close()
	return nil, err
}

// compactExchange is one read on an upgraded connection.
type compactExchange struct {
	conn    *inlineConn
	ctx     context.Context
	wait    time.Duration // for the next byte
	unwatch func() bool   // nil until ctx is watched
	body    *compactBody  // nil until the response has begun
}

// roundTrip sends a request, which fits the system's buffers, and reads the head of its response.
func (x *compactExchange) roundTrip(request []byte) (*http.Response, error) {
	x.conn.in.R = x
	if _, err := x.conn.Write(request); err != nil {
		return nil, err
	}
	head, err := readwire.ReadResponse(x.conn.r)
	if err != nil {
		return nil, err
	}
	x.body = &compactBody{in: x.conn.r, left: head.Length}
	return &http.Response{Status: strconv.Itoa(head.Status), StatusCode: head.Status, Header: head.Header, ContentLength: head.Length, Body: x.body}, nil
}

// Read reads the connection, until ctx ends or no byte has come for x.wait.
func (x *compactExchange) Read(p []byte) (int, error) {
	start := time.Now()
	for {
		if x.ctx.Err() != nil {
			return 0, context.Cause(x.ctx)
		}
		wait := x.wait
		if x.unwatch == nil {
			wait = min(wait, unwatchedWait)
		}
		if err := x.conn.SetReadDeadline(start.Add(wait)); err != nil {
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
		x.unwatch = context.AfterFunc(x.ctx, func() { x.conn.Close() })
	}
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
