// Package pipeline is the one way by which the client changes files and names, and reads them back.
// A change is queued if the cache can answer for it, and otherwise sent after what it depends on. See
// "The write pipeline" in fs/DESIGN.md.
package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Pipeline is safe for concurrent use. Each of its calls is one linearizable step.
type Pipeline struct {
	backend cluster.Backend
	cache   *metacache.Cache
}

// New returns the pipeline to a cluster. The cache has its queue.
func New(b cluster.Backend, c *metacache.Cache) *Pipeline { return &Pipeline{b, c} }

// Op says what a change touches and what it depends on. Every change follows all queued calls, so
// that a crash leaves a prefix. Changes that are sent by themselves do not wait for each other.
type Op struct {
	// Inode and Names are all that it may change of what can be cached.
	Inode object.InodeID
	Names []object.Spot
	// Destroys says that it removes data, which may be the source of a queued copy. It then fails
	// with queue.ErrAfterRefusal unless each earlier call has taken effect, or a program has learned
	// that it has not.
	Destroys bool
}

// Send sends the one request of a change, and returns the inode as that left it, or nil.
type Send func(ctx context.Context, b cluster.Backend) (*object.Inode, error)

// Do waits for what a change depends on, sends it, and caches the result. If the error wraps
// cluster.ErrNotSent, the change was not sent.
func (p *Pipeline) Do(ctx context.Context, o Op, send Send) (n *object.Inode, err error) {
	err = p.do(ctx, o, func(ctx context.Context, change *metacache.Change) (err error) {
		if n, err = send(ctx, p.backend); o.Inode != 0 {
			change.Returned(n)
		}
		return err
	})
	return n, err
}

func (p *Pipeline) do(ctx context.Context, o Op, send func(context.Context, *metacache.Change) error) error {
	if o.Destroys {
		if err := p.AwaitSuccess(ctx); err != nil {
			return err
		}
	}
	if err := pass(ctx); err != nil {
		return err
	}
	ctx, change, err := p.cache.BeginChange(ctx, o.Inode, o.Names...)
	if err != nil {
		return err
	}
	err = send(ctx, change)
	change.End(err)
	return err
}

// pass waits while the client is unsure of its session. The REST client waits again before each
// attempt, but its error does not say that nothing was sent.
func pass(ctx context.Context) error {
	if err := sendgate.Pass(ctx); err != nil {
		return queue.NotSent(err)
	}
	return nil
}

// Drain returns once every queued call is durable or lost.
func (p *Pipeline) Drain(ctx context.Context) error {
	return p.cache.WithQueue(func(q *queue.Queue) error { return q.Drain(ctx) })
}

// drainFor is Drain if a queued call changes one of these inodes.
func (p *Pipeline) drainFor(ctx context.Context, inos ...object.InodeID) error {
	return p.cache.WithQueue(func(q *queue.Queue) error { return q.DrainFor(ctx, inos...) })
}

// AwaitTurn waits as an Op does, for a change that needs no request.
func (p *Pipeline) AwaitTurn(ctx context.Context) error {
	return p.cache.WithQueue(func(q *queue.Queue) error { return q.AwaitTurn(ctx) })
}

// AwaitFill waits until a file's queued first content is durable or reported as lost.
func (p *Pipeline) AwaitFill(ctx context.Context, ino object.InodeID) error {
	return p.cache.WithQueue(func(q *queue.Queue) error { return q.AwaitFill(ctx, ino) })
}

// AwaitSuccess waits as an Op that destroys data does, for such a change that is buffered.
func (p *Pipeline) AwaitSuccess(ctx context.Context) error {
	return p.cache.WithQueue(func(q *queue.Queue) error { return q.AwaitSuccess(ctx) })
}

// Discard is that of queue.Queue.
func (p *Pipeline) Discard(cause error) (files []object.InodeID) {
	_ = p.cache.WithQueue(func(q *queue.Queue) error { files = q.Discard(cause); return nil })
	return files
}

// Keep is that of cluster.Backend.
func (p *Pipeline) Keep(ctx context.Context) (context.Context, cluster.Kept) {
	return p.backend.Keep(ctx)
}

// WritesRanges reports whether a Send gets a cluster.RangeWriter.
func (p *Pipeline) WritesRanges() bool {
	_, ok := p.backend.(cluster.RangeWriter)
	return ok
}
