package api

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Most mutations that are applied twice leave what a single, late one would. An append and an exchange
// do not: they are cumulative, and only their token makes a retry safe.

// RetryLimit is the longest that a client retries an append or an exchange that may have been applied,
// whatever its options say. The cluster forgets a token after twice that time. See Client.TokenLife.
const RetryLimit = 24 * time.Hour

// TokenLife returns for how long the cluster is sure to know a token that is first sent now. That is
// RetryLimit once Claim has shown that the cluster's upgrade is finished. Until then it is half as long,
// since a node of 0.5.0 forgets a token after 25 hours, by a clock that may be 6 hours ahead.
func (c *Client) TokenLife() time.Duration {
	life := simhook.Size(simhook.SessionIdle, 2*RetryLimit) / 2
	if c.upgraded.Load() {
		return life
	}
	return min(life, RetryLimit/2)
}

// ErrRetryLimit is in the error of a call that has outlasted Client.TokenLife. Its kind is KindUnavailable.
var ErrRetryLimit = errors.New("the cluster was away for too long to say whether it has applied the change")

// retryCheck fails once the token's life is over. A context carries it to the dialer.
type retryCheck func() error

type retryCheckKey struct{}

// wallClock returns the date, which also advances while the machine is suspended.
func (c *Client) wallClock() time.Time {
	if c.opts.Env.WallClock != nil {
		return c.opts.Env.WallClock().Round(0)
	}
	return time.Now().Round(0)
}

// limitRetry returns the context for an attempt of a cumulative call. The limit counts from the start
// of the first attempt that may have been applied.
func (c *Client) limitRetry(ctx context.Context, k *call, kept *Kept) context.Context {
	if !kept.Unheard() || k.retryUntil.IsZero() {
		k.retryUntil = c.wallClock().Add(c.TokenLife())
		return ctx
	}
	end := k.retryUntil
	return context.WithValue(ctx, retryCheckKey{}, retryCheck(func() error {
		if c.wallClock().Before(end) {
			return nil
		}
		return &object.Error{Kind: object.KindUnavailable, Err: ErrRetryLimit}
	}))
}

// checkRetry precedes an attempt, and also follows its dial, in which the machine may have slept.
func checkRetry(ctx context.Context) error {
	if check, ok := ctx.Value(retryCheckKey{}).(retryCheck); ok {
		return check()
	}
	return nil
}

// attemptCumulative is attemptWithToken for a cumulative call. An attempt that has had no connection does
// not make the call's outcome unknown.
func (c *Client) attemptCumulative(ctx context.Context, k *call, p *payload, kept *Kept) (*http.Response, error) {
	ctx = c.limitRetry(ctx, k, kept)
	if err := checkRetry(ctx); err != nil {
		return nil, err
	}
	// A transport that reports neither event may have sent anything.
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { k.unsent.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { k.unsent.Store(false) },
	})
	k.unsent.Store(true)
	resp, err := c.attempt(ctx, k, k.node, p)
	if !k.unsent.Load() {
		kept.note(err)
	}
	return resp, err
}

// traceConnection reports the two events of attemptCumulative for a transport other than net/http's.
func traceConnection(ctx context.Context, host string, take func() (*inlineConn, error)) (*inlineConn, error) {
	trace := httptrace.ContextClientTrace(ctx)
	if trace == nil || trace.GetConn == nil || trace.GotConn == nil {
		return take()
	}
	trace.GetConn(host)
	conn, err := take()
	if err == nil {
		trace.GotConn(httptrace.GotConnInfo{Conn: conn})
	}
	return conn, err
}
