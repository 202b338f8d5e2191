package api

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Most mutations that are applied twice leave what a single, late one would. An append and an exchange
// do not: they are cumulative, and only their token makes a retry safe.

// RetryLimit is for how long a client retries an append or an exchange that may have been applied,
// whatever its options say. The cluster forgets a token after twice that time.
const RetryLimit = 12 * time.Hour

// ErrRetryLimit is in the error of a call that has reached RetryLimit. Its kind is KindUnavailable.
var ErrRetryLimit = errors.New("the cluster was away for too long to say whether it has applied the change")

// retryCheck fails once RetryLimit has passed. A context carries it to the dialer.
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
	if !kept.Unheard() || k.riskedAt.IsZero() {
		k.riskedAt = c.wallClock()
		return ctx
	}
	end := k.riskedAt.Add(simhook.Size(simhook.SessionIdle, 2*RetryLimit) / 2)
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

// dialError is the error of an attempt that has sent nothing.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }
