package api

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	firstDelay = 25 * time.Millisecond
	maxDelay   = 2 * time.Second
	maxRedated = 2        // attempts of a call that follow errRedate at once
	maxProblem = 64 << 10 // bytes read of an error's body
	maxJSON    = 64 << 20 // bytes read of any JSON answer
)

// do performs a call: it returns the answer of the first attempt that succeeded
// (304 is an error too). Where the call does not consume it, the caller closes its body.
func (c *Client) do(ctx context.Context, k *call) (*http.Response, error) {
	p, err := newPayload(k.body, k.size)
	if err != nil {
		return nil, k.fail(err)
	}
	defer p.end() // from here on the body is the caller's again
	var kept *Kept
	if k.mutation {
		if kept = c.kept(ctx); kept == nil {
			if err := k.passGate(ctx); err != nil { // first, because the session may end during this wait
				return nil, err
			}
			ctx, kept = c.Keep(ctx)
			defer kept.Done()
		}
	}
	defer c.leaders.noteAffinity(k)
	if err := k.passGate(ctx); err != nil {
		return nil, err
	}
	if leader, ok := c.hintedEndpoint(k, p); ok {
		k.node = leader
		if resp, done, err := c.tryHinted(ctx, k, p, kept); done {
			return resp, err
		}
	}
	var spent time.Duration // in which nothing got on
	redated := 0
	k.node = c.nodes.first()
	for attempt := 0; ; attempt++ {
		if err := k.passGate(ctx); err != nil {
			return nil, err
		}
		resp, start, err := c.attemptWithinRate(ctx, k, p, kept)
		if err == nil {
			c.noteAnswer(k.node, resp)
			return resp, nil
		}
		if errors.Is(err, ErrRetryLimit) {
			return nil, k.fail(err)
		}
		if unanswered(err) && !errors.Is(ctx.Err(), context.Canceled) {
			// Other calls need not find out by themselves that this node is silent.
			c.nodes.failed(k.node)
			c.leaders.failed(k.node)
		}
		if errors.Is(err, errSilent) {
			k.silences++
		}
		if c.opts.LoadBalancer && object.IsKind(err, object.KindUnavailable) && !errors.Is(ctx.Err(), context.Canceled) {
			c.closeIdle() // any of them may lead to that node
		}
		if ctx.Err() != nil {
			return nil, k.fail(ended(ctx, err))
		}
		if errors.Is(err, errRedate) && redated < maxRedated && again(ctx, p, c.opts.RetryFor) {
			redated++
			attempt-- // nothing has failed
			continue
		}
		if c.mayReauthorize(err) && c.opts.Reauthorize(ctx, start) && again(ctx, p, c.opts.RetryFor) {
			k.node = c.nodes.next(k.node) // the fault may be this node's, such as its clock
			continue
		}
		if isRejection(err, p) {
			var final bool
			if final, err = c.noteRejection(k, err); final {
				return nil, k.fail(err)
			}
		} else if errors.Is(err, errRejected) {
			if c.outlasts.Load() {
				c.warnOfEndpoint(k.node, err) // a mount cannot split everything
			}
			if !k.once && attempt < c.opts.Retries && again(ctx, p, c.opts.RetryFor) && c.offerElsewhere(ctx, k) {
				continue
			}
		}
		delay := backoff(attempt, len(c.nodes.urls))
		spent += time.Since(p.gotOn(start)) + delay
		if spent >= warnAfter && c.outlasts.Load() && object.IsKind(err, object.KindUnavailable) {
			c.warnOfEndpoint(k.node, err)
		}
		left := c.opts.RetryFor - spent
		if k.slow {
			left += 2 * slowAnswer // one that hung leaves time to ask another node
		}
		if !retryable(err) || k.once || attempt >= c.opts.Retries || left < 0 || !again(ctx, p, left) {
			return nil, k.fail(ended(ctx, err))
		}
		c.opts.Logger.Debug("trying again", "op", k.op, "endpoint", c.nodes.urls[k.node].Host, "attempt", attempt+1, "delay", delay, "error", err)
		if end := sleep(ctx, delay); end != nil {
			return nil, k.fail(object.Errorf(object.KindOf(end), "%w; the last attempt: %v", end, err))
		}
		k.node = c.nodes.next(k.node)
	}
}

// passGate waits until the caller lets an attempt of a mutation go.
func (k *call) passGate(ctx context.Context) error {
	if !k.mutation {
		return nil
	}
	return k.fail(sendgate.Pass(ctx))
}

// noteAnswer stays with an endpoint that has served a call, unless it says that it is faulty.
func (c *Client) noteAnswer(node int, resp *http.Response) {
	faulty := resp != nil && resp.Header[HeaderFaulty] != nil
	if faulty && c.opts.LoadBalancer {
		c.closeIdle()
	}
	if faulty && len(c.nodes.urls) > 1 {
		c.nodes.failed(node)
		c.leaders.failed(node)
	} else {
		c.nodes.answered(node)
	}
}

func (c *Client) mayReauthorize(err error) bool {
	return c.opts.Reauthorize != nil && c.accepted.Load() && object.IsKind(err, object.KindUnauthenticated)
}

// again prepares a further attempt, within the time that is left for one.
func again(ctx context.Context, p *payload, left time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, left)
	defer cancel()
	return p.again(ctx)
}

// ended is err, under the kind of ctx's error where that has ended.
func ended(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	return &object.Error{Kind: object.KindOf(ctx.Err()), Err: err}
}

// attemptWithToken asks k.node once. kept is the token of a mutation, or nil.
func (c *Client) attemptWithToken(ctx context.Context, k *call, p *payload, kept *Kept) (resp *http.Response, err error) {
	defer func() {
		if err == nil && !c.accepted.Load() {
			c.accepted.Store(true)
		}
		if object.IsKind(err, object.KindInternal) && p.failure() == nil { // a node's fault, or a garbled response
			err = mark(err, ErrNoVerdict)
		}
	}()
	if kept == nil {
		return c.attempt(ctx, k, k.node, p)
	}
	if k.header == nil {
		k.header = http.Header{}
	}
	if kept.s.stamp(k.header, kept.seq, kept.sent.Swap(true)); k.cumulative {
		return c.attemptCumulative(ctx, k, p, kept)
	}
	resp, err = c.attempt(ctx, k, k.node, p)
	kept.note(err)
	return resp, err
}

// attempt asks one node once.
func (c *Client) attempt(ctx context.Context, k *call, node int, p *payload) (*http.Response, error) {
	if resp, sent, err := c.attemptCompact(ctx, k, node, p); sent {
		return resp, err
	}
	ctx, cancelFor := context.WithCancelCause(ctx)
	cancel := func() { cancelFor(nil) }
	req, err := c.request(ctx, k, c.nodes.urls[node], p)
	if err != nil {
		cancel()
		return nil, err
	}
	if req.Body != nil && p.large() {
		answer := c.answerTime
		if !c.opts.patient || k.slow {
			answer = nil
		}
		watched, stop := watchWrite(ctx, p.last, c.opts.IdleTimeout, answer, func() bool { return c.isPacing(ctx, node) }, cancelFor)
		defer stop()
		req = req.WithContext(watched)
	}
	if k.slow && c.opts.patient && len(c.nodes.urls) > 1 {
		defer c.watchNode(ctx, k, node, cancelFor)()
	}
	if k.slow && c.opts.patient && c.opts.LoadBalancer && !k.once && (k.mutation || k.method == http.MethodGet) {
		// No probe is sure to reach the same node, so each attempt gets twice as long as the last.
		defer time.AfterFunc(c.opts.AnswerTimeout<<min(k.silences, 10), func() { cancelFor(errSilent) }).Stop()
	}
	var silent *time.Timer
	if k.hinted {
		silent = time.AfterFunc(c.leaders.timeout, func() { cancelFor(errSilent) })
		defer silent.Stop()
	}
	k.unsent.Store(false)
	resp, err := c.roundTrip(req, k, p)
	if silent != nil && k.isLargeRead() {
		silent.Stop() // its body may take long, as long as it moves
	}
	if err != nil {
		if why := context.Cause(ctx); errors.Is(why, errSilent) {
			err = why // and not that somebody canceled
		}
		cancel()
		if own := p.failure(); own != nil {
			return nil, object.WithOp(own, k.op, k.bucket, k.key)
		}
		return nil, connectionError(err, c.nodes.urls[node].Host)
	}
	idle := c.opts.IdleTimeout
	if k.stream {
		idle = 0
	}
	if err := c.checkCluster(node, resp); err != nil {
		cancel()
		resp.Body.Close()
		return nil, err
	}
	resp.Body = newAnswer(resp.Body, idle, cancel)
	c.compact.noteOffer(node, resp)
	return c.accept(ctx, k, node, req, resp)
}

// accept ends an attempt that has got a response.
func (c *Client) accept(ctx context.Context, k *call, node int, req *http.Request, resp *http.Response) (*http.Response, error) {
	c.notePace(ctx, node, resp)
	err := c.dates.note(c.nodes.urls[node], req, resp, checkResponse(k, resp))
	if c.noteHints(k, node, resp, err); err != nil {
		resp.Body.Close()
		c.warnOfStreamLimit(k, node, err)
		return nil, err
	}
	if k.consume != nil {
		defer resp.Body.Close()
		return resp, k.consume(resp)
	}
	return resp, nil
}

// answerTime is how long an answer may take once a body of so many bytes was sent.
func (c *Client) answerTime(sent int64) time.Duration {
	return min(c.opts.AnswerTimeout+time.Duration(float64(sent)/bodyRate*float64(time.Second)), slowAnswer)
}

// unanswered reports whether an attempt failed because its node said nothing,
// or broke off; the caller's cancel says nothing about the node.
func unanswered(err error) bool {
	var p *Problem
	return object.IsKind(err, object.KindUnavailable) && !errors.As(err, &p)
}

// connectionError is the kind of an attempt that got no answer.
func connectionError(err error, host string) error {
	if unverified, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return rejection(verificationError(unverified, host))
	}
	return &object.Error{Kind: object.KindUnavailable, Err: fmt.Errorf("no response from %s: %w", host, err)}
}

func retryable(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindOverload, object.KindTimeout:
		return true
	}
	return false
}

// backoff doubles with each round through all nodes, with full jitter
// (Brooker, "Exponential Backoff And Jitter"); the first try of another node is immediate.
func backoff(attempt, nodes int) time.Duration {
	if attempt+1 < nodes {
		return 0
	}
	ceiling := min(firstDelay<<min(attempt+1-nodes, 10), maxDelay)
	return ceiling/4 + rand.N(ceiling)
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	return wait.Sleep(ctx, d)
}

// doJSON performs a call and reads its answer into out (nil: it has none).
func (c *Client) doJSON(ctx context.Context, k *call, out any) error {
	k.consume = func(resp *http.Response) error {
		if out == nil {
			_, err := io.Copy(io.Discard, io.LimitReader(resp.Body, maxJSON)) // so that the connection can be used again
			return brokeOff(err)
		}
		raw, err := readAnswer(resp)
		if err != nil {
			return err
		}
		return decodeAnswer(raw, out)
	}
	_, err := c.do(ctx, k)
	return err
}

// readAnswer reads an answer that fits into memory.
func readAnswer(resp *http.Response) ([]byte, error) {
	var (
		raw []byte
		err error
	)
	switch n := resp.ContentLength; {
	case n > maxJSON:
	case n > 0: // 0 is what a transport says, too, that does not say how long the body is
		raw = make([]byte, n)
		_, err = io.ReadFull(resp.Body, raw)
		return raw, brokeOff(err)
	default:
		raw, err = io.ReadAll(io.LimitReader(resp.Body, maxJSON+1))
		if err != nil || len(raw) <= maxJSON {
			return raw, brokeOff(err)
		}
	}
	return nil, object.Errorf(object.KindTooLarge, "the response is larger than %d bytes; if it is a listing, request fewer entries at a time", maxJSON)
}

// decodeAnswer reads an answer's JSON into out.
func decodeAnswer(raw []byte, out any) error {
	if err := json.Unmarshal(raw, out); err != nil {
		return object.Errorf(object.KindInternal, "cannot parse the server's response (is it a bucketdb server of this version?): %w", unmarshal.Explain(err))
	}
	return nil
}

// brokeOff is the error of an answer that ended early; nil stays nil.
func brokeOff(err error) error {
	if err == nil {
		return nil
	}
	return &object.Error{Kind: object.KindUnavailable, Err: fmt.Errorf("the response was cut off: %w", err)}
}

// withJSON gives a call a JSON body.
func (k *call) withJSON(v any) (*call, error) {
	raw, err := json.Marshal(v)
	if err != nil {
		return nil, k.fail(&object.Error{Kind: object.KindInvalid, Err: err})
	}
	k.body = newBytes(raw)
	k.set("Content-Type", "application/json")
	return k, nil
}
