package queue

import (
	"context"
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NotSent returns the error of a change that was never sent, because what it had to follow failed.
func NotSent(cause error) error { return fmt.Errorf("%w: %w", cluster.ErrNotSent, cause) }

// ErrAfterRefusal is in the error of a change that would destroy data after a loss.
var ErrAfterRefusal = object.Errorf(object.KindInternal, "an earlier change was lost, so nothing is removed or overwritten until fsync has reported that")

// Await returns once the steps up to a number have ended, or an attempt has failed.
func (q *Queue) Await(ctx context.Context, number uint64) error {
	q.awaited = max(q.awaited, number)
	for q.schedule(); q.Has(number); {
		if !q.Monitor.Await(ctx, q.tried) {
			return context.Cause(ctx)
		}
		if q.failure != nil && q.Has(number) {
			return q.failure
		}
	}
	return nil
}

// Has reports whether a step up to a number has yet to end.
func (q *Queue) Has(number uint64) bool { return q.ended < number }

// AwaitRoom waits until the first step has ended, and with it the others of its request.
func (q *Queue) AwaitRoom(ctx context.Context) error {
	if err := q.Await(ctx, q.steps[0].number); err != nil {
		return NotSent(err)
	}
	return nil
}

// Barrier has the log sent, and returns a number for Await that covers every step so far.
func (q *Queue) Barrier() uint64 {
	q.awaited = q.last
	q.schedule()
	return q.last
}

// Drain returns once every step so far is durable, or was reported as failed.
func (q *Queue) Drain(ctx context.Context) error { return q.Await(ctx, q.Barrier()) }

// DrainFor is Drain if a step changes one of these inodes, or is an earlier worker's.
func (q *Queue) DrainFor(ctx context.Context, inos ...object.InodeID) error {
	if !q.HasInherited() && !slices.ContainsFunc(inos, func(id object.InodeID) bool { return q.pending[id] > 0 }) {
		return nil
	}
	return q.Drain(ctx)
}

// AwaitTurn is Drain for a change that is sent by itself. Its errors wrap cluster.ErrNotSent.
func (q *Queue) AwaitTurn(ctx context.Context) error {
	if err := q.Drain(ctx); err != nil {
		return NotSent(err)
	}
	return nil
}

// AwaitSuccess must precede a call that destroys data. It is AwaitTurn, and fails with
// ErrAfterRefusal unless each earlier call of its user has taken effect, or a program has learned that
// it has not.
func (q *Queue) AwaitSuccess(ctx context.Context, d Destroyer) error {
	before := q.Losses.Count()
	if err := q.AwaitTurn(ctx); err != nil {
		return err
	}
	if !q.Losses.allows(d, before) {
		return NotSent(ErrAfterRefusal)
	}
	return nil
}
