package api

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/credit"
)

// throttledDelay is the mean wait after a refusal by the user's rate. A node saves up a second's
// allowance, so nothing of the rate is lost.
const throttledDelay = 600 * time.Millisecond

// throttled marks a node's refusal by the user's rate. The node is well, and the call is repeated for
// as long as its context lasts.
type throttled struct{ *Problem }

func (t throttled) Unwrap() error { return t.Problem }

func isThrottled(err error) bool {
	_, is := errors.AsType[throttled](err)
	return is
}

// attemptWithinRate is attemptWithToken until the user's rate allows the request. It also returns when
// the last attempt began.
func (c *Client) attemptWithinRate(ctx context.Context, k *call, p *payload, kept *Kept) (*http.Response, time.Time, error) {
	for account := credit.Of(ctx); ; {
		start, urged := time.Now(), account.IsUrged()
		resp, err := c.attemptWithToken(ctx, k, p, kept)
		if !isThrottled(err) || c.opts.Retries < 0 || !again(ctx, p, c.opts.RetryFor) {
			return resp, start, err
		}
		if account.BackOff(ctx, throttledDelay/2+rand.N(throttledDelay), urged) != nil {
			return nil, start, err
		}
		if err := k.passGate(ctx); err != nil {
			return nil, start, err
		}
	}
}

// notePace passes the debt that a response reports to the mount's account, if ctx has one.
func (c *Client) notePace(ctx context.Context, node int, resp *http.Response) {
	if p, ok := credit.Parse(resp.Header.Get(credit.Header)); ok && credit.Of(ctx) != nil {
		credit.Of(ctx).Note(p, func(ctx context.Context) (credit.Pace, error) { return c.paceAt(ctx, node) })
	}
}

// paceAt asks a node for the user's limit and debt.
func (c *Client) paceAt(ctx context.Context, node int) (p credit.Pace, err error) {
	err = c.ask(ctx, node, &call{path: credit.Path, consume: func(resp *http.Response) error {
		p, _ = credit.Parse(resp.Header.Get(credit.Header))
		return nil
	}})
	return p, err
}

// isPacing reports whether a node that seems stalled says that it is slowing this user's bodies down.
// The buffers of a connection can hold minutes of a low rate.
func (c *Client) isPacing(ctx context.Context, node int) bool {
	if c.opts.Authorize == nil {
		return false // only users can upload under a limit
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	p, err := c.paceAt(ctx, node)
	return err == nil && p.BytesWait > 0
}
