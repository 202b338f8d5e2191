package api

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Only the cluster's verdict on a request is final. Whatever else ends an attempt is an outage of that
// endpoint. Most outages look like one, but a *rejection* looks like a refusal: a certificate does not
// verify, a proxy responds with 403, or a node finds a token expired by its clock. Somebody usually has
// to act then. So a call fails at once, with the rejection's own kind, if every endpoint has rejected
// it. A mount has data to lose, and waits instead; see OutlastRejections.

// ErrNoVerdict is in an error that is not the cluster's verdict on the request, even if its kind is
// none of Unavailable, Overload and Timeout. The same request may succeed later, so keep its data.
var ErrNoVerdict = errors.New("the cluster has given no verdict on the request")

// errRejected is in the error of a rejection, together with ErrNoVerdict.
var errRejected = errors.New("the endpoint has rejected the request")

const (
	// smallBody is the size up to which a mount does not split its writes.
	smallBody = 16 << 10
	// warnAfter is how long a mount's call fails before the cause is logged, unless that is a rejection.
	warnAfter = 5 * time.Second
)

// marked is an error that also matches a sentinel, without a change to its text.
type marked struct {
	error
	sentinel error
}

func (m marked) Unwrap() error        { return m.error }
func (m marked) Is(target error) bool { return target == m.sentinel }

// mark adds a sentinel to an error, and keeps its kind.
func mark(err, sentinel error) error {
	return &object.Error{Kind: object.KindOf(err), Err: marked{err, sentinel}}
}

// rejection marks an error as one.
func rejection(err error) error { return mark(mark(err, ErrNoVerdict), errRejected) }

// isRejection reports whether an attempt with a body was rejected. A body that is too large for a proxy
// is offered to the other endpoints instead, and then goes back to the caller, which can split it.
func isRejection(err error, p *payload) bool {
	splittable := object.IsKind(err, object.KindTooLarge) && (p.size < 0 || p.size > smallBody)
	return errors.Is(err, errRejected) && !splittable
}

// OutlastRejections makes the client retry, and report as KindUnavailable, even what all its endpoints
// reject before the cluster has given a verdict, as when their certificates have expired. A mount calls
// it once it has started.
func (c *Client) OutlastRejections() {
	c.outlasts.Store(true)
	c.accepted.Store(true) // the successor of a crashed mount has sent nothing yet
}

// noteRejection leaves the endpoint that has rejected a call. It returns the error as an outage, unless
// the call is to fail with it.
func (c *Client) noteRejection(k *call, err error) (final bool, _ error) {
	c.nodes.failed(k.node)
	c.leaders.failed(k.node)
	if c.opts.LoadBalancer {
		c.closeIdle()
	}
	k.noteRejectedBy(k.node)
	if len(k.rejectedBy) == len(c.nodes.urls) && !c.outlasts.Load() {
		return true, err
	}
	c.warnOfEndpoint(k.node, err)
	return false, &object.Error{Kind: object.KindUnavailable, Err: err}
}

func (k *call) noteRejectedBy(node int) {
	if k.rejectedBy == nil {
		k.rejectedBy = map[int]bool{}
	}
	k.rejectedBy[node] = true
}

// offerElsewhere moves a call whose body is too large for a proxy to an endpoint that has not rejected it,
// and reports whether there is one. That must be ready: an attempt without a response would leave the
// outcome unknown, and the caller could no longer split the body.
func (c *Client) offerElsewhere(ctx context.Context, k *call) bool {
	k.noteRejectedBy(k.node)
	for node := range c.nodes.urls {
		if k.rejectedBy[node] || c.nodes.isResting(node) {
			continue
		}
		if c.probe(ctx, node, "/readyz") == nil {
			k.node = node
			return true
		}
		if ctx.Err() == nil {
			c.nodes.failed(node)
		}
	}
	return false
}

// warnOfEndpoint logs a cause that no caller may get to see, because calls succeed elsewhere or wait.
func (c *Client) warnOfEndpoint(node int, err error) {
	if !c.nodes.mayWarn(node) {
		return
	}
	log := c.opts.Logger.With("endpoint", c.nodes.urls[node].Host, "error", err)
	if p, ok := errors.AsType[*Problem](err); ok && p.Hint != "" && p.Hint != Hint(object.KindOf(err)) {
		log = log.With("hint", p.Hint)
	}
	log.Warn("an endpoint fails requests")
}
