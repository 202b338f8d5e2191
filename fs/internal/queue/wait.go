package queue

import (
	"context"
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NotSent returns the error of a change that was never sent, because what it had to follow failed.
func NotSent(cause error) error { return fmt.Errorf("%w: %w", cluster.ErrNotSent, cause) }

// ErrAfterRefusal is in the error of a change that would destroy data after a queued call has failed.
var ErrAfterRefusal = object.Errorf(object.KindInternal, "an earlier call was lost, so nothing is removed until fsync has reported that")

// Await returns once the batches up to a number have ended, or an attempt has failed.
func (q *Queue) Await(ctx context.Context, number uint64) error {
	for q.Has(number) {
		if !q.Monitor.Await(ctx, q.tried) {
			return context.Cause(ctx)
		}
		if q.failure != nil && q.Has(number) {
			return q.failure
		}
	}
	return nil
}

// Has reports whether a batch up to a number has yet to end.
func (q *Queue) Has(number uint64) bool {
	return len(q.batches) > 0 && q.batches[0].number <= number
}

// AwaitRoom waits until the queue can take another batch.
func (q *Queue) AwaitRoom(ctx context.Context) error {
	most := int(min(max(q.MemoryBytes/2/api.MaxBatchBytes, 2), maxBatches))
	for len(q.batches) >= most {
		if err := q.Await(ctx, q.batches[0].number); err != nil {
			return NotSent(err)
		}
	}
	return nil
}

// Barrier seals the open batch, and returns a number for Await that covers every call so far.
func (q *Queue) Barrier() uint64 {
	q.Seal()
	return q.last
}

// Drain returns once every call so far is durable, or was reported as failed.
func (q *Queue) Drain(ctx context.Context) error { return q.Await(ctx, q.Barrier()) }

// DrainFor is Drain if a call changes one of these inodes.
func (q *Queue) DrainFor(ctx context.Context, inos ...object.InodeID) error {
	if !slices.ContainsFunc(inos, func(id object.InodeID) bool { return q.pending[id] > 0 }) {
		return nil
	}
	return q.Drain(ctx)
}

// AwaitBirth returns once the create of an inode has ended, if that is in a sealed batch.
func (q *Queue) AwaitBirth(ctx context.Context, id object.InodeID) error {
	if q.pending[id] == 0 {
		return nil
	}
	for _, b := range q.batches {
		creates := func(k *Call) bool { return k.Op == api.BatchCreate && object.InodeID(k.Inode) == id }
		if b.born == nil && slices.ContainsFunc(b.calls, creates) {
			return q.Await(ctx, b.number)
		}
	}
	return nil
}

// AwaitFill is AwaitTurn if a fill of the inode is queued.
func (q *Queue) AwaitFill(ctx context.Context, id object.InodeID) error {
	if q.pending[id] == 0 || q.Born(id) != nil {
		return nil
	}
	for k := range q.All() {
		if k.Op == api.BatchFill && object.InodeID(k.Inode) == id {
			return q.AwaitTurn(ctx)
		}
	}
	return nil
}

// AwaitTurn is Drain for a change that is sent by itself. Its errors wrap cluster.ErrNotSent.
func (q *Queue) AwaitTurn(ctx context.Context) error {
	if err := q.Drain(ctx); err != nil {
		return NotSent(err)
	}
	return nil
}

// AwaitSuccess must precede a call that destroys data. It is AwaitTurn, and fails with
// ErrAfterRefusal unless each earlier call has taken effect, or a program has learned that it has
// not.
func (q *Queue) AwaitSuccess(ctx context.Context) error {
	before := q.refusals
	if err := q.AwaitTurn(ctx); err != nil {
		return err
	}
	if q.refusals != before || q.Losses.unreported() {
		return NotSent(ErrAfterRefusal)
	}
	return nil
}

// Discard makes the queued calls fail with cause, unless they are committed. It returns the files
// that they create or fill.
func (q *Queue) Discard(cause error) (files []object.InodeID) {
	q.Seal()
	for _, b := range q.batches {
		b.discarded = cause
	}
	for k := range q.All() {
		if k.Op == api.BatchCreate || k.Op == api.BatchFill {
			files = append(files, object.InodeID(k.Inode))
		}
	}
	return files
}

// MayDestroy reports whether a call that destroys data may be queued: no refusal is unreported.
func (q *Queue) MayDestroy() bool { return !q.failing && !q.Losses.unreported() }
