package queue

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sendBatches sends the sealed batches, one request at a time.
func (q *Queue) sendBatches() {
	q.Monitor.Lock()
	defer q.Monitor.Unlock()
	for len(q.batches) > 0 && q.batches[0].born == nil {
		b := q.batches[0]
		if q.failure = q.sendBatch(b); len(b.calls) == 0 {
			if b.reserve != nil {
				b.reserve.Requested = false
			}
			q.batches = slices.Delete(q.batches, 0, 1)
		}
		close(q.tried)
		q.tried = make(chan struct{})
		if q.failure != nil {
			q.Monitor.Unlock()
			_ = wait.Sleep(q.Monitor.Context, retryDelay) // sendBatch checks the context
			q.Monitor.Lock()
		}
	}
	q.sending = false
}

// sendBatch makes one attempt, releasing the lock meanwhile, and removes the calls that have ended.
// It returns an error if the attempt must be repeated.
func (q *Queue) sendBatch(b *batch) error {
	if q.Monitor.Context.Err() != nil {
		b.discarded = object.Errorf(object.KindUnavailable, "the mount ended before the cluster responded")
	}
	if b.discarded != nil {
		b.endRequest()
		q.fail(b, len(b.calls), b.discarded)
	}
	if len(b.calls) == 0 {
		return nil
	}
	resp, err := q.request(b)
	sent := min(b.limit, len(b.calls))
	switch { // without a verdict the token stays, since an earlier attempt may have passed
	case isTransient(err):
		if sent < b.whole { // see api.Client.ApplyBatch
			b.limit = b.whole
		}
		return err
	case errors.Is(err, api.ErrNoVerdict) && object.IsKind(err, object.KindTooLarge) && sent > 1:
		b.limit = sent / 2
		return nil
	case errors.Is(err, api.ErrNoVerdict): // a proxy's limit is below the size of one call
		return object.Errorf(object.KindUnavailable, "the cluster has not committed earlier calls: %w", err)
	}
	b.endRequest()
	switch kind := object.KindOf(err); {
	case err == nil:
		q.applied(b, resp)
	case kind == object.KindSessionEnded: // nothing was applied, and the next session may send it
		return err
	case (kind == object.KindTooLarge || kind == object.KindNoSpace || kind == object.KindQuota) && b.whole > 1:
		b.limit = max(sent/2, 1) // the first call may not be the cause
	default:
		q.fail(b, 1, err)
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

func (b *batch) endRequest() {
	if b.token != nil {
		b.tokenDone()
		b.token = nil
	}
}

// request sends a batch's request, releasing the lock meanwhile. The response counts no marks as
// calls.
func (q *Queue) request(b *batch) (*api.BatchApplied, error) {
	if b.token == nil { // under the lock, so that a discarded batch gets none of a later session
		b.token, b.tokenDone = q.Keep(context.Background())
		b.whole = min(b.limit, len(b.calls))
	}
	req := api.Batch{Conditional: true, Reserve: b.reserve != nil && len(b.calls) <= b.limit}
	var starts []int // of each call in the request
	for i, k := range b.calls[:min(b.limit, len(b.calls))] {
		starts, k.Overtakes = append(starts, len(req.Calls)), overtaken(b.calls[i:])
		if req.Calls = append(req.Calls, k.BatchCall); k.mark != "" {
			req.Calls = append(req.Calls, api.BatchCall{Op: api.BatchClaim, Dir: k.Dir, Part: k.Part, Names: []api.Name{k.mark}})
		}
	}
	ctx, cancel := context.WithCancel(api.WithHolder(b.token, &api.Holder{ID: b.holder}))
	defer cancel()
	q.Monitor.Unlock()
	defer q.Monitor.Lock()
	limit, done := q.Monitor.Begin()
	defer done()
	defer context.AfterFunc(limit, cancel)()
	simhook.Stall(ctx, simhook.StallBatch, time.Second)
	resp, err := q.Cluster.ApplyBatch(ctx, req)
	if err == nil {
		resp.Calls, _ = slices.BinarySearch(starts, resp.Calls)
	} else if ctx.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the cluster has not committed earlier calls: %w", err)
	}
	return resp, err
}

// overtaken returns api.BatchCall.Overtakes for the first of some calls. A mark counts, and stays with its call.
func overtaken(calls []*Call) (count int) {
	for _, k := range calls {
		if k.number > max(calls[0].number, calls[0].overtook) {
			break
		}
		if count++; k.mark != "" {
			count++
		}
	}
	return count - 1
}

// applied ends the calls that a response confirms.
func (q *Queue) applied(b *batch, resp *api.BatchApplied) {
	commit := Commit{BatchApplied: resp, Done: b.calls[:resp.Calls], Changed: map[object.InodeID]int{}, Stamped: map[object.InodeID]bool{}}
	for _, k := range commit.Done {
		for _, id := range k.changes() {
			commit.Changed[id]++
			commit.Stamped[id] = commit.Stamped[id] || k.Op != api.BatchFill || id != k.Directory()
		}
	}
	for _, r := range resp.Attrs {
		commit.Inodes = append(commit.Inodes, r.Inode())
	}
	q.Owner.Committing(commit)
	for _, k := range commit.Done {
		q.forgetCall(b, k)
	}
	b.calls = b.calls[resp.Calls:]
	q.advanceConditions(commit, q.Owner.Committed(commit))
	if b.reserve != nil && len(b.calls) == 0 && resp.Index != 0 {
		*b.reserve = ReservedBy(b.partition, resp.Index, q.Now())
	}
}

// advanceConditions makes the calls that are still queued expect what an entry has committed: they
// saw it as provisional states.
func (q *Queue) advanceConditions(commit Commit, exact map[object.InodeID]api.SeenState) {
	for k := range q.All() {
		id := cmp.Or(object.InodeID(k.Inode), k.Directory())
		if !commit.Stamped[id] || k.Seen.Change == 0 {
			continue
		}
		k.Seen.Change = max(k.Seen.Change, commit.Entry)
		if state, ok := exact[id]; ok {
			k.Seen = state
		}
	}
}

// fail reports the first calls of a batch as lost, and with them every queued unlink, which may
// remove the only other copy of their data, and every rmdir, which depends on those.
func (q *Queue) fail(first *batch, calls int, cause error) {
	simhook.Reach(simhook.QueuedCallRefused)
	q.Seal()
	lost := map[*Call]bool{}
	var reports []Failed
	for _, b := range q.batches {
		for i, k := range b.calls {
			if refused := b == first && i < calls; refused || k.IsRemoval() {
				lost[k] = true
				reports = append(reports, Failed{BatchCall: k.BatchCall, DirPath: k.DirPath, Holder: b.holder, Cause: cause, Withheld: !refused})
			}
		}
	}
	q.failing = true
	q.Owner.Failed(reports)
	q.failing = false
	q.refusals++
	for _, b := range q.batches {
		b.calls = slices.DeleteFunc(b.calls, func(k *Call) bool {
			if lost[k] {
				q.forgetCall(b, k)
			}
			return lost[k]
		})
	}
}
