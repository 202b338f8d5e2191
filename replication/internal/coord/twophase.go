package coord

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// activeTxs holds the transactions that this node is running. A request that conflicts with one
// waits for it instead of aborting it.
type activeTxs struct {
	mu   sync.Mutex
	done map[namespace.TxID]chan struct{}
}

func (l *activeTxs) begin(id namespace.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done[id] = make(chan struct{})
}

func (l *activeTxs) end(id namespace.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.done[id]; c != nil {
		close(c)
		delete(l.done, id)
	}
}

func (l *activeTxs) get(id namespace.TxID) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done[id]
}

// Operation is one participant's part of a transaction.
type Operation struct {
	Partition object.PartitionID
	Do        namespace.Half
}

// Transaction describes a two-phase commit: the participants' operations, in the order in which
// they are prepared, and the entry that decides.
type Transaction struct {
	Operations []Operation
	Decider    object.PartitionID
	// Decide builds the deciding step from the results of the Prepare entries, in order.
	Decide func(prepared []*namespace.Result) *namespace.Decide
	Epoch  uint64
	// BeforeDecide, if set, runs after all participants have prepared. An error aborts the
	// transaction.
	BeforeDecide func(ctx context.Context) error
	// KeepsRecord means that the caller keeps a record for as long as an intent of this transaction
	// may appear, as a directory rename does. See prepareError.
	KeepsRecord bool
	// FinishLazily lets Transact return before the participants have finished. Set it only if no
	// reader can tell the difference.
	FinishLazily bool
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

// Transact runs a two-phase commit whose deciding entry commits mut. Once begun, it continues even
// if ctx ends; after a crash, any node can resolve it. After ErrAgain the caller must resolve its
// path again.
func (co *Coordinator) Transact(ctx context.Context, mut Mutation, tx Transaction) (*namespace.Result, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), background.StepTimeout)
	parts, ops := tx.byPartition()
	others := parts[1:]
	var prepared []*namespace.Result
	ref := namespace.TxRef{Decider: tx.Decider}
	var oldestLive uint64
	for i, part := range parts {
		cmd := &namespace.Command{Epoch: tx.Epoch, Prepare: &namespace.Prepare{Tx: ref.ID, Decider: tx.Decider, Halves: ops[i]}}
		var ownTx *namespace.TxID
		if i == 0 {
			cmd.Prepare.Others = others
		} else {
			ownTx = &ref.ID
		}
		r, err := co.apply(ctx, part, cmd, ownTx, nil)
		if err != nil {
			if i > 0 {
				co.abort(ref, others, cancel)
			} else {
				cancel()
			}
			return r, tx.prepareError(err)
		}
		if i == 0 {
			ref.ID, oldestLive = r.Tx, r.Mark
			co.active.begin(ref.ID)
		}
		prepared = append(prepared, r)
	}
	r, err := co.decide(ctx, mut, tx, ref, oldestLive, prepared)
	if err != nil {
		co.abort(ref, others, cancel)
		return r, err
	}
	if r.Recalled {
		// An earlier attempt of the mutation was decided, so this one must not take effect.
		co.abort(ref, others, cancel)
		return r, nil
	}
	finish := func() {
		defer cancel()
		co.finish(ctx, ref.ID, others, true)
	}
	if tx.FinishLazily {
		co.Background.Go(finish)
	} else {
		finish()
	}
	return r, nil
}

// prepareError returns the error to report for a failed Prepare. An indeterminate Prepare may still
// leave an intent, but Decide is never sent, so the transaction has certainly failed.
//
// Two kinds of caller must still see KindTimeout. A late operation that takes references names
// chunks, which must not be deleted until it is undone. And a directory rename must keep its record
// while an intent may appear.
func (tx *Transaction) prepareError(err error) error {
	if !object.IsKind(err, object.KindTimeout) || tx.KeepsRecord || slices.ContainsFunc(tx.Operations, func(op Operation) bool { return op.Do.Refs != nil }) {
		return err
	}
	return object.Errorf(object.KindUnavailable, "nothing was changed, because a partition did not respond in time: try again: %w", err)
}

func (co *Coordinator) decide(ctx context.Context, mut Mutation, tx Transaction, ref namespace.TxRef, oldestLive uint64, prepared []*namespace.Result) (*namespace.Result, error) {
	if tx.BeforeDecide != nil {
		if err := tx.BeforeDecide(ctx); err != nil {
			return nil, err
		}
	}
	d := tx.Decide(prepared)
	d.Tx, d.Mark = ref.ID, oldestLive
	return co.apply(ctx, tx.Decider, mut.stamp(&namespace.Command{Epoch: tx.Epoch, Decide: d}), &ref.ID, mut.pending)
}

// abort ends a transaction that failed or is indeterminate. If the decider has already committed
// it, abort completes it instead.
func (co *Coordinator) abort(ref namespace.TxRef, others []object.PartitionID, cancel context.CancelFunc) {
	defer cancel()
	ctx, stop := co.Background.Detached()
	defer stop()
	r, err := co.Propose(ctx, ref.Decider, &namespace.Command{RefuseTx: &namespace.RefuseTx{Tx: ref.ID}})
	if err != nil {
		co.active.end(ref.ID)
		co.Log.Warn("leaving an unfinished transaction to the sweeper", "tx", ref.ID, "err", err)
		return
	}
	co.finish(ctx, ref.ID, others, r.Outcome)
}

// finish completes or undoes every participant. The first goes last, because it holds the
// transaction record.
func (co *Coordinator) finish(ctx context.Context, id namespace.TxID, others []object.PartitionID, committed bool) error {
	defer co.active.end(id)
	for _, part := range append(others[:len(others):len(others)], id.First) {
		r, err := co.Propose(ctx, part, &namespace.Command{Finish: &namespace.Finish{Tx: id, Committed: committed}})
		if err != nil {
			co.Log.Warn("leaving an unfinished transaction to the sweeper", "tx", id, "err", err)
			return err
		}
		co.resolveStarted(r.Drive)
	}
	return nil
}

// maxConflicts bounds how often one step waits for conflicting transactions.
const maxConflicts = 100

// AwaitTx handles a transaction whose intent blocks a request in partition at. It waits briefly for
// one that this node is running, and resolves any other. If the request is part of the transaction
// ownTx, it never waits: it resolves a younger one, and yields to an older one with ErrAgain.
func (co *Coordinator) AwaitTx(ctx context.Context, ref namespace.TxRef, at object.PartitionID, attempt int, ownTx *namespace.TxID) error {
	if attempt >= maxConflicts { // also bounds callers without a deadline
		return object.Errorf(object.KindConflict, "too many concurrent changes to the same names: try again")
	}
	if ownTx != nil {
		if older(ref.ID, *ownTx) {
			return Again(object.Errorf(object.KindConflict, "an older operation on the same name takes precedence"))
		}
		return co.ResolveTx(ctx, ref, at)
	}
	if attempt < 3 {
		if c := co.active.get(ref.ID); c == nil {
			return background.Backoff(ctx, attempt)
		}
	}
	if c := co.active.get(ref.ID); c != nil {
		t := time.NewTimer(2 * time.Second)
		defer t.Stop()
		select {
		case <-c:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
	}
	return co.ResolveTx(ctx, ref, at)
}

// older orders transactions. Any total order works, as long as all nodes agree on it.
func older(a, b namespace.TxID) bool {
	if a.Seq != b.Seq {
		return a.Seq < b.Seq
	}
	return a.First < b.First
}

// ResolveTx ends a transaction that any node began. The decider reports its outcome or refuses it
// permanently, and then the participants are finished. at is the partition where its intent was
// found.
func (co *Coordinator) ResolveTx(ctx context.Context, ref namespace.TxRef, at object.PartitionID) error {
	var rec *namespace.Transaction
	err := co.InView(ctx, ref.ID.First, func(v *namespace.View) (err error) {
		rec, err = v.Tx(ref.ID)
		return err
	})
	if err != nil {
		return err
	}
	if rec != nil && rec.Owed != nil {
		if done, err := co.sendDeferred(ctx, rec); done || err != nil {
			return err
		}
	}
	r, err := co.Propose(ctx, ref.Decider, &namespace.Command{RefuseTx: &namespace.RefuseTx{Tx: ref.ID}})
	if err != nil {
		return err
	}
	if rec == nil {
		// The first participant has finished, so any remaining intent arrived late.
		_, err := co.Propose(ctx, at, &namespace.Command{Finish: &namespace.Finish{Tx: ref.ID, Committed: r.Outcome}})
		return err
	}
	return co.finish(ctx, ref.ID, rec.Others, r.Outcome)
}

// sendDeferred sends the deciding step stored in a transaction record. It reports whether the
// transaction committed; if not, and there is no error, the caller must have it refused.
func (co *Coordinator) sendDeferred(ctx context.Context, rec *namespace.Transaction) (done bool, err error) {
	d := *rec.Owed
	d.Tx, d.Mark = rec.Ref.ID, rec.Mark
	r, err := co.apply(ctx, rec.Ref.Decider, &namespace.Command{Decide: &d}, &rec.Ref.ID, nil)
	if r == nil {
		return false, err
	}
	if err != nil && rec.Debt {
		return false, err
	}
	if err != nil {
		return false, nil
	}
	return true, co.finish(ctx, rec.Ref.ID, rec.Others, true)
}

// resolveStarted completes the transactions that an entry started, before the client gets its
// response. It leaves failures to the sweeper.
func (co *Coordinator) resolveStarted(refs []namespace.TxRef) {
	for _, ref := range refs {
		co.active.begin(ref.ID)
		ctx, cancel := co.Background.Detached()
		if err := co.ResolveTx(ctx, ref, ref.ID.First); err != nil {
			co.Log.Warn("leaving an unfinished transaction to the sweeper", "tx", ref.ID, "err", err)
		}
		cancel()
		co.active.end(ref.ID)
	}
}
