package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Transaction describes a two-phase commit: the participants' operations, in the order in which
// they are prepared, and the entry that decides.
type Transaction struct {
	Operations []Operation
	Decider    object.PartitionID
	// Decide builds the deciding step from the results of the Prepare entries, in order.
	Decide func(prepared []*namespace.Result) *namespace.Decide
	Via    Resolution
	// DecideEpoch, if set, is a rename epoch that the decider must not have exceeded.
	DecideEpoch uint64
	// BeforeDecide, if set, runs after all participants have prepared. An error aborts the
	// transaction.
	BeforeDecide func(ctx context.Context, own namespace.TxID) error
	// KeepsRecord means that the caller keeps a record for as long as an intent of this transaction
	// may appear, as a directory rename does. See prepareError.
	KeepsRecord bool
	// FinishLazily lets Transact return before the participants have finished. Set it only if no
	// reader can tell the difference.
	FinishLazily bool
	// Concurrent prepares all participants but the first at once.
	Concurrent bool
}

// Operation is one participant's part of a transaction.
type Operation struct {
	Partition object.PartitionID
	Do        namespace.Half
}

// Transact runs a two-phase commit whose deciding entry commits mut. Once begun, it continues even
// if ctx ends; after a crash, any node can resolve it. After ErrAgain the caller must resolve its
// path again.
func (co *Coordinator) Transact(ctx context.Context, mut Mutation, tx Transaction) (*namespace.Result, error) {
	// The decider needs the guard, but getting it would prolong the intents.
	if _, err := tx.Via.guard(ctx, tx.Decider, 0); err != nil {
		return nil, err
	}
	tx.Operations = co.withFragments(tx.Operations)
	r, err := co.transactWithRetries(ctx, mut, tx)
	if hold := tx.hold(); hold != nil && r != nil && r.Crosses {
		hold.In = r.In // only the decider knew in which bucket the link counts
		return co.transactWithRetries(ctx, mut, tx)
	}
	return r, err
}

// transactWithRetries begins a transaction again after an indeterminate Prepare, as when a participant's
// leader dies. That entry cannot simply be sent twice, because the first Prepare gives the transaction its
// ID. But no Decide follows it, so whatever it leaves is undone, like the intents of a crashed coordinator.
func (co *Coordinator) transactWithRetries(ctx context.Context, mut Mutation, tx Transaction) (*namespace.Result, error) {
	for attempt, began := 0, time.Now(); ; attempt++ {
		r, err := co.transact(ctx, mut, tx)
		if !errors.Is(err, errLostPrepare) || slices.ContainsFunc(tx.Operations, Operation.isSingleUse) ||
			attempt == maxLostPrepares || time.Since(began) >= co.Timeout() || background.Backoff(ctx, attempt) != nil {
			return r, err
		}
	}
}

// maxLostPrepares bounds the repetitions of a transaction, each of which may leave intents to the sweeper.
const maxLostPrepares = 4

// errLostPrepare is in the chain of the error of a transaction that has failed by an indeterminate Prepare.
var errLostPrepare = errors.New("a partition did not respond in time")

// isSingleUse reports whether undoing the operation uses up its staged content or its reserved ID.
func (op Operation) isSingleUse() bool {
	save := op.Do.SaveFile
	return op.Do.Birth != nil && op.Do.Birth.Body != nil || save != nil && save.As != 0 && save.As != save.Inode
}

// hold returns the operation that takes a link from an inode whose name the decider drops, or nil.
func (tx *Transaction) hold() *namespace.Hold {
	for _, op := range tx.Operations {
		if op.Do.Hold != nil {
			return op.Do.Hold
		}
	}
	return nil
}

func (co *Coordinator) transact(ctx context.Context, mut Mutation, tx Transaction) (*namespace.Result, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	parts, ops, err := tx.enlist(ctx, mut)
	if err != nil {
		return nil, err
	}
	for _, halves := range ops {
		for i := range halves {
			halves[i].Call = cmp.Or(halves[i].Call, mut.Call)
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), background.StepTimeout)
	others := parts[1:]
	prepared, errs := make([]*namespace.Result, len(parts)), make([]error, len(parts))
	ref, within := namespace.TxRef{Decider: tx.Decider}, mut.Authorized()
	prepare := func(i int, own *namespace.TxID, mut Mutation) {
		cmd := &namespace.Command{Epoch: tx.Via.Epoch, Within: within, Prepare: &namespace.Prepare{Tx: ref.ID, Decider: tx.Decider, Halves: ops[i]}}
		if i == 0 {
			cmd.Prepare.Others = others
		}
		prepared[i], errs[i] = co.apply(ctx, parts[i], cmd, own, mut)
	}
	if prepare(0, nil, mut.forPrepare(ops[0])); errs[0] == nil {
		ref.ID = prepared[0].Tx
		co.active.begin(ref.ID)
		var wg sync.WaitGroup
		for i := 1; i < len(parts); i++ {
			if mut := mut.forPrepare(ops[i]); tx.Concurrent {
				wg.Go(func() { prepare(i, &ref.ID, mut) })
			} else if prepare(i, &ref.ID, mut); errs[i] != nil {
				break
			}
		}
		wg.Wait()
	}
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		r, err := prepared[i], errs[i]
		if r != nil && !errors.Is(err, ErrAgain) { // the refusal may be about what the keys used to name
			err = cmp.Or(tx.Via.check(ctx), err)
		}
		if i > 0 {
			co.abort(ref, others, cancel)
		} else {
			cancel()
		}
		return r, tx.prepareError(err)
	}
	simhook.Stall(ctx, simhook.StallBeforeDecide, time.Second)
	r, steps, err := co.decide(ctx, mut, tx, ref, prepared)
	if err != nil {
		co.abort(ref, others, cancel)
		return r, err
	}
	if r.Recalled {
		// If an earlier attempt of the mutation was decided, this one must not take effect. But the
		// stored result may also be that of this very Decide, which was sent twice.
		r.Recalled = !co.abort(ref, others, cancel)
		return r, nil
	}
	finish := func() {
		defer cancel()
		simhook.Stall(ctx, simhook.StallBeforeFinish, time.Second)
		co.finish(ctx, namespace.Finish{Tx: ref.ID, Committed: true, Steps: steps}, others)
	}
	if tx.FinishLazily {
		co.Background.Go(finish)
	} else {
		finish()
	}
	return r, nil
}

// enlist is byPartition with the participants of mut. Those go first within a partition, and their
// own partitions last, so that Decide gets the results that it would get without them.
func (tx *Transaction) enlist(ctx context.Context, mut Mutation) (parts []object.PartitionID, ops [][]namespace.Half, _ error) {
	if parts, ops = tx.byPartition(); mut.Participants == nil {
		return parts, ops, nil
	}
	further, err := mut.Participants(ctx)
	decide, own := tx.Decide, len(parts)
	tx.Decide = func(prepared []*namespace.Result) *namespace.Decide { return decide(prepared[:own]) }
	for _, op := range slices.Backward(further) {
		if i := slices.Index(parts, op.Partition); i >= 0 {
			ops[i] = slices.Insert(ops[i], 0, op.Do)
		} else {
			parts, ops = append(parts, op.Partition), append(ops, []namespace.Half{op.Do})
		}
	}
	return parts, ops, err
}

// byPartition groups the operations by partition, in order of first appearance.
func (tx *Transaction) byPartition() (parts []object.PartitionID, ops [][]namespace.Half) {
	for _, op := range tx.Operations {
		i := slices.Index(parts, op.Partition)
		if i < 0 {
			i = len(parts)
			parts, ops = append(parts, op.Partition), append(ops, nil)
		}
		ops[i] = append(ops[i], op.Do)
	}
	return parts, ops
}

// prepareError returns the error to report for a failed Prepare. An indeterminate Prepare may still
// leave an intent, but Decide is never sent, so the transaction has certainly failed.
//
// Two kinds of caller must still see KindTimeout. A late operation that takes references names
// chunks, which must not be deleted until it is undone. And a directory rename must keep its record
// while an intent may appear.
func (tx *Transaction) prepareError(err error) error {
	if !object.IsKind(err, object.KindTimeout) || tx.KeepsRecord ||
		slices.ContainsFunc(tx.Operations, func(op Operation) bool { return op.Do.Refs != nil }) {
		return err
	}
	return object.Errorf(object.KindUnavailable, "nothing was changed, because %w: try again: %w", errLostPrepare, err)
}

// decide commits the deciding entry. steps is for namespace.Finish.
func (co *Coordinator) decide(
	ctx context.Context, mut Mutation, tx Transaction, ref namespace.TxRef, prepared []*namespace.Result,
) (r *namespace.Result, steps int64, err error) {
	if tx.BeforeDecide != nil {
		if err := tx.BeforeDecide(ctx, ref.ID); err != nil {
			return nil, 0, err
		}
	}
	d := tx.Decide(prepared)
	d.Tx, d.Mark = ref.ID, prepared[0].Mark
	if hold := tx.hold(); hold != nil {
		d.In = hold.In
	}
	mut = mut.Via(tx.Via)
	if r, err = co.apply(ctx, tx.Decider, mut.stamp(&namespace.Command{Epoch: tx.DecideEpoch, Decide: d}), &ref.ID, mut); err != nil {
		return r, 0, err
	}
	return r, d.Steps(r), nil
}

// abort ends a transaction that failed or is indeterminate. If the decider has already committed
// it, abort completes it instead. It reports whether it has learned of such a commit.
func (co *Coordinator) abort(ref namespace.TxRef, others []object.PartitionID, cancel context.CancelFunc) (committed bool) {
	defer cancel()
	ctx, stop := co.Background.Detached()
	defer stop()
	r, err := co.Propose(ctx, ref.Decider, &namespace.Command{RefuseTx: &namespace.RefuseTx{Tx: ref.ID}})
	if err != nil {
		co.active.end(ref.ID)
		co.Log.Warn("leaving an unfinished transaction to the sweeper", "tx", ref.ID, "err", err)
		return false
	}
	co.finish(ctx, namespace.Finish{Tx: ref.ID, Committed: r.Outcome, Steps: r.Length}, others)
	return r.Outcome
}

// finish completes or undoes every participant. The first goes last, because it holds the
// transaction record.
func (co *Coordinator) finish(ctx context.Context, f namespace.Finish, others []object.PartitionID) error {
	defer co.active.end(f.Tx)
	finishIn := func(part object.PartitionID) error {
		r, err := co.Propose(ctx, part, &namespace.Command{Finish: &f})
		switch {
		case err != nil:
			co.Log.Warn("leaving an unfinished transaction to the sweeper", "tx", f.Tx, "err", err)
		case f.For == (namespace.SnapshotRef{}):
			co.followUp(ctx, r)
		default: // they wait for the snapshot
			co.Background.Go(func() { co.followUp(ctx, r) })
		}
		return err
	}
	var g errgroup.Group
	for _, part := range others {
		g.Go(func() error { return finishIn(part) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return finishIn(f.Tx.First)
}
