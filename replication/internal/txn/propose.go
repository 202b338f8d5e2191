package txn

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// proposeOnce completes the header of a command, and sends it. See Propose.
func (co *Coordinator) proposeOnce(ctx context.Context, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	if f := co.Hooks.BeforePropose.Load(); f != nil {
		if err := (*f)(id); err != nil {
			return nil, err
		}
	}
	if err := cmd.Check(); err != nil {
		return nil, err
	}
	if cmd.Unlinks() {
		if err := co.CheckRemoval(ctx); err != nil {
			return nil, err
		}
	}
	co.crossings.await(ctx, cmd)
	if err := co.setProtocol(ctx, cmd); err != nil {
		return nil, err
	}
	if cmd.Token != nil || ctx.Value(forHolderKey{}) != nil {
		cmd.Holder, cmd.Auxiliary = co.Holder(ctx), cmd.Token == nil && ctx.Value(forHolderKey{}) == auxiliary{}
	}
	co.setTime(cmd)
	cmd.Counts, cmd.Generation = true, generationOf(ctx)
	if cmd.Generation != 0 { // no reader sees these steps
		cmd.Notices = nil
	}
	data, err := cmd.Encode()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, proposedKey{}, proposed{data, cmd}), co.Timeout())
	defer cancel()
	send := co.Access.Propose
	if cmd.Repeatable() {
		send = co.Access.ProposeRepeatable
	}
	if f := co.Hooks.Propose.Load(); f != nil {
		send = *f
	}
	if f := co.Hooks.Watch.Load(); f != nil {
		(*f)(data)
	}
	r, err := co.sendThawed(ctx, send, id, data)
	if err == nil {
		progress.Note(ctx)
	} else if cmd.Unstage != nil {
		co.DeferUnstage(id, cmd.Unstage.Content)
	}
	return r, err
}

// Apply proposes a command, waits for or resolves conflicting transactions, and completes those
// that the command starts. A refusal is returned as an error, usually with the result. After
// ErrAgain the caller must resolve its path again.
func (co *Coordinator) Apply(ctx context.Context, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	return co.apply(ctx, id, cmd, nil, Mutation{})
}

// Commit applies the entry that decides mut, adding its token and webhook events. See Apply.
func (co *Coordinator) Commit(
	ctx context.Context, mut Mutation, id object.PartitionID, cmd *namespace.Command,
) (*namespace.Result, error) {
	if mut.Participants != nil {
		return nil, object.Errorf(object.KindInternal, "a change with participants needs a transaction")
	}
	return co.apply(ctx, id, mut.stamp(cmd), nil, mut)
}

// maxConsolidations bounds the attempts to consolidate a file that keeps changing.
const maxConsolidations = 8

// apply implements Apply. If the command is part of the transaction ownTx, it yields to older ones.
func (co *Coordinator) apply(
	ctx context.Context, id object.PartitionID, cmd *namespace.Command, ownTx *namespace.TxID, mut Mutation,
) (r *namespace.Result, err error) {
	if mut.Spend != nil {
		cmd.Spend = mut.Spend.Spend
	}
	if r, err = co.refusalAbove(ctx, mut, id, cmd); err != nil {
		return nil, err
	} else if r != nil {
		return r, r.Err()
	}
	if cmd.PathEpoch, err = mut.via.guard(ctx, id, 0); err != nil {
		return nil, err
	}
	defer func() { co.Restager.FinishRestaged(id, cmd, r, err) }()
	for attempt, consolidations := 0, 0; ; attempt++ {
		r, err = co.Propose(ctx, id, cmd)
		if err == nil {
			mut.pending.observe(id, cmd, r)
		}
		switch {
		case err != nil:
			return nil, err
		case r.Meet != nil:
			if err := co.AwaitTx(ctx, *r.Meet, id, attempt, ownTx); err != nil {
				return r, err
			}
		case r.PathEpoch != 0 && attempt < maxConflicts: // usually another directory was renamed
			simhook.Reach(simhook.PathEpochRetry)
			if cmd.PathEpoch, err = mut.via.guard(ctx, id, r.PathEpoch); err != nil {
				return r, err
			}
		case r.Redirect != nil:
			simhook.Reach(simhook.Redirected)
			return r, cmp.Or(co.follow(ctx, r.Redirect), Again(r.Err()))
		case r.Saved != nil && attempt < maxConflicts:
			if err := co.DetachVersion(ctx, *r.Saved); err != nil {
				return nil, err
			}
		case r.Short && mut.Spend != nil:
			simhook.Reach(simhook.ShareRefilled)
			if cmd.Spend, err = mut.Spend.Refill(ctx, id); err != nil {
				return nil, err
			}
		case r.Scattered && consolidations < maxConsolidations:
			if err := co.Restager.Consolidate(ctx, id, cmd, r, consolidations); err != nil {
				return r, err
			}
			consolidations++
		case r.Again && r.Kind == object.KindStale && cmd.Epoch == 0:
			return r, r.Err() // the directory was given by ID: there is no path to resolve
		case r.Again:
			mut.assumed.refute()
			return r, Again(r.Err())
		default:
			co.followUp(ctx, r)
			return r, r.Err()
		}
	}
}

// InodeOf returns the inode of a mutation's result, or its error.
func InodeOf(r *namespace.Result, err error) (*object.Inode, error) {
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}
