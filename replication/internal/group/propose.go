package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// enqueueTimeout is how long a proposal waits for raft's main loop to take it.
const enqueueTimeout = 5 * time.Second

// outcome is what became of a proposal.
type outcome struct {
	result any
	err    error
}

// Propose commits data and returns what the machine's Apply gave for it. data
// belongs to the group from then on: do not change it.
//
// What an error means: KindUnavailable (this node does not lead or has stopped, or the deadline
// had passed), KindOverload (no free slot before ctx ended) and KindTooLarge (see MaxEntry):
// certainly not applied, and it never will be. KindTimeout: unknown; it may be applied now, later or never.
// KindCanceled: ctx was cancelled before the proposal was made.
func (g *Group) Propose(ctx context.Context, data []byte) (any, error) {
	return g.ProposeThen(ctx, data, func() {})
}

// ProposeThen is Propose, and calls final once the entry was applied here or can no longer commit
// under this leader. After KindTimeout that may be later than the return.
func (g *Group) ProposeThen(ctx context.Context, data []byte, final func()) (any, error) {
	ctx, span := tracing.Child(ctx, tracing.Internal, "raft.commit")
	span.Int("bucketdb.partition", int64(g.cfg.ID))
	result, err := g.propose(ctx, data, final)
	span.End(err)
	return result, err
}

func (g *Group) propose(ctx context.Context, data []byte, final func()) (any, error) {
	if len(data) > MaxEntry { // raft would step down, or send it in vain for ever
		final()
		return nil, object.Errorf(object.KindTooLarge, "a change of %d bytes is too large for the log of partition %d (at most %d): split it", len(data), g.cfg.ID, MaxEntry)
	}
	r, resigned, user := g.now(), g.resigned.await(), fair.User(ctx)
	if err := g.take(ctx, r, user); err != nil {
		final()
		return nil, err
	}
	p := &proposal{raft: r.Raft, data: data, user: user, final: sync.OnceFunc(final), done: make(chan outcome, 1)}
	if r.fsm.lone.Load() {
		r.enqueue(p)
	} else {
		r.submit(p)
	}
	select {
	case o := <-p.done:
		return g.settle(o)
	case <-ctx.Done():
		if r.withdraw(p) {
			return nil, g.notProposed(ctx, r)
		}
		return nil, unknown(g, ctx.Err())
	case <-resigned:
		if r.withdraw(p) {
			return nil, g.notLeader()
		}
		return nil, unknown(g, errResigned)
	case <-r.done:
		if r.withdraw(p) {
			return nil, g.refused()
		}
		p.final()
	}
	select {
	case o := <-p.done:
		return g.settle(o)
	default:
		return nil, unknown(g, raft.ErrRaftShutdown)
	}
}

// take takes a slot for a proposal, or says why there will be none.
func (g *Group) take(ctx context.Context, r *instance, user string) error {
	if err := g.mayLead(); err != nil {
		return err
	}
	if ctx.Err() == nil && (r.slots.TryAcquire(user, 1) || r.awaitSlots(ctx, user, 1, g.closing)) {
		return nil
	}
	if ctx.Err() != nil {
		return g.notProposed(ctx, r)
	}
	return g.refused()
}

// awaitSlots takes n slots, unless ctx ends, the instance stops or stop is closed first.
func (r *instance) awaitSlots(ctx context.Context, user string, n int64, stop <-chan struct{}) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		select {
		case <-ctx.Done():
		case <-stop:
		case <-r.done:
		}
	}()
	return r.slots.Acquire(ctx, user, n) == nil
}

// notProposed is the error for a change whose context has ended before raft got it.
func (g *Group) notProposed(ctx context.Context, r *instance) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &object.Error{Kind: object.KindCanceled, Err: ctx.Err()}
	}
	if n, limit := r.inflight(); n < limit {
		return g.tooLate(ctx)
	}
	return object.Errorf(object.KindOverload, "partition %d: more than %d changes are in progress; try again", g.cfg.ID, r.slots.Capacity())
}

// tooLate is the error for a change whose deadline passed although the group was not busy.
func (g *Group) tooLate(ctx context.Context) error {
	return object.Errorf(object.KindUnavailable, "partition %d: the deadline passed before the change was proposed; try again: %w", g.cfg.ID, ctx.Err())
}

// mayLead is nil when this node leads, as far as it knows.
func (g *Group) mayLead() error {
	if err := g.err(); err != nil {
		return err
	}
	if r := g.now(); r.State() == raft.Leader && !g.resigned.covers(r.CurrentTerm()) {
		return nil
	}
	return g.notLeader()
}

// settle turns raft's answer into ours.
func (g *Group) settle(o outcome) (any, error) {
	var ours *object.Error
	switch {
	case o.err == nil:
		if f, failed := o.result.(failure); failed {
			return nil, unknown(g, f.err)
		}
		return o.result, nil
	case refusal(o.err):
		return nil, g.notLeader()
	case errors.Is(o.err, raft.ErrEnqueueTimeout):
		return nil, object.Errorf(object.KindOverload, "partition %d is too busy; try again", g.cfg.ID)
	case errors.As(o.err, &ours) && ours.Kind == object.KindNoSpace && g.isDispensable(): // raft steps down
		return nil, object.Errorf(object.KindUnavailable, "the disk of the leader of partition %d is full: another node is taking over: %w", g.cfg.ID, o.err)
	case errors.As(o.err, &ours) && certain(ours.Kind):
		return nil, o.err
	}
	// Lost leadership, a shutdown or a failed log write: a later leader, or this
	// node after a restart, may find the entry in its log and commit it.
	return nil, unknown(g, o.err)
}

// isDispensable reports whether the other voters are a majority.
func (g *Group) isDispensable() bool {
	return len(slices.DeleteFunc(g.Members(), func(m Member) bool { return !m.Voter })) > 2
}

// refusal reports whether raft did nothing because it does not lead, or is about
// not to.
func refusal(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress)
}

// certain reports whether the log, failing with this kind, has kept nothing.
func certain(k object.Kind) bool {
	return k == object.KindNoSpace || k == object.KindInvalid || k == object.KindTooLarge
}

func unknown(g *Group, cause error) error {
	return &object.Error{Kind: object.KindTimeout, Err: fmt.Errorf(
		"partition %d: the outcome of the change is unknown (%w); check it, or retry with the same token", g.cfg.ID, cause)}
}
