package queue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// retryDelay is the delay between attempts to send the log.
const retryDelay = 500 * time.Millisecond

// sender is the state of sending the log, one request at a time.
type sender struct {
	sending bool
	timer   *time.Timer   // nil unless the first step will be due
	sent    uint64        // the steps up to this number may have been in a request
	tried   chan struct{} // closed and replaced after each attempt
	failure error         // of the last attempt, if that will be repeated
	rate    rate

	limit int // of the steps in a request
	// Bodies of passes bytes are known to reach the node, and those of tooLarge are known not to.
	passes, tooLarge int
	// cautious says that a request has failed which was larger than passes, so that only a probe may be.
	cautious bool
	probing  chan struct{} // closed when the probe in flight has ended
}

func (q *Queue) sendAll() {
	q.Monitor.Lock()
	defer q.Monitor.Unlock()
	for q.isDue() {
		q.failure = q.attempt()
		q.noteEnded()
		close(q.tried)
		if q.tried = make(chan struct{}); q.failure != nil {
			q.Monitor.Unlock()
			_ = wait.Sleep(q.Monitor.Context, retryDelay) // attempt checks the context
			q.Monitor.Lock()
		}
	}
	q.sending = false
	q.schedule()
}

// attempt sends one request, releasing the lock meanwhile, and removes the steps that have ended. It
// returns an error if it must be repeated.
func (q *Queue) attempt() error {
	if q.failUnsendable() {
		return nil
	}
	steps, began, settles := q.nextRequest(), time.Now(), q.isSettling()
	resp, err := q.request(steps)
	if bytes := bytesOf(steps); bytes > q.passes && err == nil {
		q.passes = bytes
	} else if bytes > q.passes { // a proxy may just close the connection
		q.cautious = true
	}
	switch kind := object.KindOf(err); { // without a verdict the tokens stay, since an earlier attempt may have passed
	case err == nil && resp.Steps > len(q.steps):
		return object.Errorf(object.KindInternal, "the cluster has confirmed %d steps of %d", resp.Steps, len(q.steps))
	case err == nil:
		q.applied(resp, time.Since(began))
	case isTransient(err):
		return err
	case kind == object.KindTooLarge && len(steps) > 1: // for a proxy or for the node
		q.limit, q.tooLarge = len(steps)/2, bytesOf(steps)
		q.passes = min(q.passes, max(q.tooLarge/2, SmallRequest))
	case errors.Is(err, api.ErrNoVerdict): // a proxy's limit is below the size of one step
		return object.Errorf(object.KindUnavailable, "the cluster has not committed earlier calls: %w", err)
	case kind == object.KindSessionEnded && !settles && q.isSettling(): // the gate has stopped a retry
		return err
	case kind == object.KindSessionEnded: // nothing was applied, and the next session may send it
		for _, s := range q.steps {
			q.endToken(s)
		}
		q.saveLog()
		return err
	default:
		q.fail(func(s *Step) bool { return s == steps[0] }, err)
	}
	return nil
}

// isTransient reports whether a request that failed with err may have been applied, or may succeed
// later.
func isTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindInternal, object.KindCanceled, object.KindOverload,
		object.KindUnauthenticated: // the mount may get other credentials
		return err != nil
	}
	return false
}

func bytesOf(steps []*Step) (bytes int) {
	for _, s := range steps {
		bytes += s.bytes()
	}
	return bytes
}

// mostBytes returns the size of a request. It grows while the requests pass, since one with several steps can
// be divided.
func (q *Queue) mostBytes() int {
	if q.cautious || q.tooLarge != 0 {
		return q.passes
	}
	return min(2*q.passes, api.MaxLogBytes-stepBytes)
}

// nextRequest returns the first steps, with their tokens. Those are taken under the lock, so that a
// discarded step gets none of a later session.
func (q *Queue) nextRequest() []*Step {
	steps, first := q.steps[:min(len(q.steps), q.limit)], q.steps[0]
	if last := steps[len(steps)-1]; last != first && last == q.Last() && last.number > q.awaited && last.cost < 2 {
		simhook.Reach(simhook.BatchTailKept)
		steps = steps[:len(steps)-1] // the next call may be merged into it
	}
	bytes := 0
	for i, s := range steps {
		if bytes += s.bytes(); i > 0 && (bytes > q.mostBytes() || s.Holder != first.Holder) {
			steps = steps[:i]
			break
		}
		if s.token == nil && first.number <= q.discarded.upTo {
			steps = steps[:i]
			break
		}
		if s.token == nil {
			s.tokenCtx, s.token = q.Keep(context.Background())
			s.sentAt = time.Now().Round(0)
		}
		if i == 0 {
			continue
		}
		if !s.token.SameSession(first.token) {
			steps = steps[:i]
			break
		}
		s.token.MarkSent()
	}
	q.sent = max(q.sent, steps[len(steps)-1].number)
	q.saveLog()
	return slices.Clone(steps)
}

// request sends some steps, releasing the lock meanwhile.
func (q *Queue) request(steps []*Step) (resp *api.LogApplied, err error) {
	log := api.Log{Steps: make([]api.Step, len(steps))}
	for i, s := range steps {
		log.Steps[i] = s.Step
		log.Steps[i].Seq = s.token.Seq()
	}
	ctx, cancel := context.WithCancel(api.WithHolder(steps[0].tokenCtx, &api.Holder{ID: steps[0].Holder}))
	defer cancel()
	if q.isSettling() {
		ctx = sendgate.With(ctx, nil)
	}
	q.Monitor.Unlock()
	defer q.Monitor.Lock()
	limit, done := q.Monitor.Begin()
	defer done()
	defer context.AfterFunc(limit, cancel)()
	simhook.Stall(ctx, simhook.StallBatch, time.Second)
	if resp, err = q.Cluster.ApplyLog(ctx, log); err != nil && ctx.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the cluster has not committed earlier calls: %w", err)
	}
	return resp, err
}

// applied ends the steps that a response confirms.
func (q *Queue) applied(resp *api.LogApplied, took time.Duration) {
	commit := Commit{Steps: slices.Clone(q.steps[:resp.Steps]), Runs: resp.Runs,
		Attrs: make(map[object.InodeID]*object.Inode, len(resp.Attrs)), Settled: map[object.InodeID]uint64{}}
	for _, r := range resp.Attrs {
		commit.Attrs[object.InodeID(r.ID)] = r.Inode()
	}
	cost := 0.0
	for _, s := range commit.Steps {
		q.forget(s, commit.Settled)
		cost += s.cost
	}
	q.steps = slices.Delete(q.steps, 0, resp.Steps)
	q.rate.observe(cost, took)
	q.limit = min(2*q.limit, api.MaxLogSteps)
	q.saveLog()
	q.Owner.Committed(commit)
}

// Passes reports whether a request can have a step with so many bytes of data. If not, Probe may help.
func (q *Queue) Passes(bytes int) bool { return bytes+SmallRequest/4 <= q.passes }

// Probe finds out whether every proxy passes such a step, and a few more like it. It releases the lock
// meanwhile. A step that a proxy refused would hold up the whole log.
func (q *Queue) Probe(ctx context.Context, bytes int) bool {
	if q.probing != nil {
		return q.Monitor.Await(ctx, q.probing)
	}
	need := bytes + SmallRequest/4
	size := max(need, min(4*need, api.MaxLogBytes-stepBytes, int(q.rate/8)*costBytes))
	if q.tooLarge != 0 {
		size = min(size, q.tooLarge*3/4)
	}
	if size < need {
		return false
	}
	q.probing = make(chan struct{})
	began := time.Now()
	q.Monitor.Unlock()
	_, err := q.Cluster.ApplyLog(ctx, api.Log{Padding: size})
	q.Monitor.Lock()
	close(q.probing)
	if q.probing = nil; err == nil {
		if q.passes = max(q.passes, size); time.Since(began) >= quickRequest { // the link is slow
			q.rate = min(q.rate, max(leastRate, rate(costOf(int64(size))/time.Since(began).Seconds())))
		}
	} else if ctx.Err() == nil { // a proxy may also just close the connection
		q.tooLarge = size
	}
	return ctx.Err() == nil
}
