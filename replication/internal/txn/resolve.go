package txn

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxConflicts bounds how often one step waits for conflicting transactions.
const maxConflicts = 100

// AwaitTx handles a transaction whose intent blocks a request in partition at. It waits briefly for
// one that this node is running, and resolves any other. If the request is part of the transaction
// ownTx, it never waits: it resolves a younger one, and yields to an older one with ErrAgain.
func (co *Coordinator) AwaitTx(
	ctx context.Context, ref namespace.TxRef, at object.PartitionID, attempt int, ownTx *namespace.TxID,
) error {
	if attempt >= maxConflicts { // also bounds callers without a deadline
		return object.Errorf(object.KindConflict, "too many concurrent changes to the same names: try again")
	}
	ctx = notForHolder(ctx) // the transaction is somebody else's
	if ownTx != nil {
		if older(ref.ID, *ownTx) {
			simhook.Reach(simhook.TransactionYielded)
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
	simhook.Reach(simhook.TransactionResolved)
	return co.ResolveTx(ctx, ref, at)
}

// AwaitOpen returns once the transactions that are changing a bucket in a partition have finished there.
// It does not wait for those that begin later.
func (co *Coordinator) AwaitOpen(ctx context.Context, at object.PartitionID, bucket object.InodeID) error {
	var open []namespace.TxRef
	err := co.InView(ctx, at, func(v *namespace.View) (err error) {
		open, err = v.OpenIn(bucket)
		return err
	})
	for i := 0; i < len(open) && err == nil; i++ {
		err = co.awaitFinish(ctx, open[i], at)
	}
	return err
}

func (co *Coordinator) awaitFinish(ctx context.Context, ref namespace.TxRef, at object.PartitionID) error {
	for attempt := 0; ; attempt++ {
		if rec, err := co.txRecord(ctx, ref.ID, at); err != nil || rec == nil {
			return err
		}
		if err := co.AwaitTx(ctx, ref, at, attempt, nil); err != nil {
			return err
		}
	}
}

// txRecord returns a participant's record of a transaction, or nil if it has finished there.
func (co *Coordinator) txRecord(ctx context.Context, id namespace.TxID, at object.PartitionID) (rec *namespace.Transaction, err error) {
	err = co.InView(ctx, at, func(v *namespace.View) (err error) {
		rec, err = v.Tx(id)
		return err
	})
	return rec, err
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
	return co.ResolveFor(ctx, ref, at, namespace.SnapshotRef{})
}

// ResolveFor is ResolveTx for the creator of a snapshot, whose freeze must not hold it up.
func (co *Coordinator) ResolveFor(ctx context.Context, ref namespace.TxRef, at object.PartitionID, snapshot namespace.SnapshotRef) error {
	rec, err := co.txRecord(ctx, ref.ID, ref.ID.First)
	if err != nil {
		return err
	}
	if rec != nil && rec.Owed != nil {
		if done, err := co.sendDeferred(ctx, rec); done || err != nil {
			return err
		}
		// The name of an empty implicit directory has moved to a fragment, so another transaction must drop it.
		if drop := rec.Owed.DropDentry; drop != nil && co.FragmentOf(drop.Dir, drop.Name) != drop.Dir && snapshot == (namespace.SnapshotRef{}) {
			defer co.pruneFor(ctx, drop.Inode, &namespace.Cascade{Parent: drop.Dir, Name: drop.Name, Up: drop.Cascade})
		}
	}
	r, err := co.Propose(ctx, ref.Decider, &namespace.Command{RefuseTx: &namespace.RefuseTx{Tx: ref.ID}})
	if err != nil {
		return err
	}
	finish := namespace.Finish{Tx: ref.ID, Committed: r.Outcome, Steps: r.Length, For: snapshot}
	if rec == nil {
		// The first participant has finished, so any remaining intent arrived late.
		_, err := co.Propose(ctx, at, &namespace.Command{Finish: &finish})
		return err
	}
	return co.finish(ctx, finish, rec.Others)
}

// sendDeferred sends the deciding step stored in a transaction record. It reports whether the
// transaction committed; if not, and there is no error, the caller must have it refused.
func (co *Coordinator) sendDeferred(ctx context.Context, rec *namespace.Transaction) (done bool, err error) {
	d := *rec.Owed
	d.Tx, d.Mark = rec.Ref.ID, rec.Mark
	r, err := co.apply(ctx, rec.Ref.Decider, &namespace.Command{Decide: &d}, &rec.Ref.ID, Mutation{})
	if r == nil {
		return false, err
	}
	if err != nil && rec.Debt {
		return false, err
	}
	if err != nil {
		return false, nil
	}
	return true, co.finish(ctx, namespace.Finish{Tx: rec.Ref.ID, Committed: true}, rec.Others)
}

// followUp does what an entry has left to its coordinator.
func (co *Coordinator) followUp(ctx context.Context, r *namespace.Result) {
	co.resolveStarted(ctx, r.Drive)
	co.pruneEmptied(ctx, r.Emptied)
}

// resumeFollowUp is followUp for a stored result, or nil, whose coordinator may have crashed halfway.
func (co *Coordinator) resumeFollowUp(ctx context.Context, r *namespace.Result) {
	if r == nil {
		return
	}
	for _, ref := range r.Drive {
		if rec, err := co.txRecord(ctx, ref.ID, ref.ID.First); err == nil && rec != nil {
			co.resolveStarted(ctx, []namespace.TxRef{ref})
		}
	}
	co.pruneEmptied(ctx, r.Emptied)
}

// resolveStarted completes the transactions that an entry started, before the client gets its
// response. It leaves failures to the sweeper. Of caller, only ForHolder and WithPruning count.
func (co *Coordinator) resolveStarted(caller context.Context, refs []namespace.TxRef) {
	for _, ref := range refs {
		co.active.begin(ref.ID)
		ctx, cancel := co.Background.Detached()
		if err := co.ResolveTx(pruningFor(likeFor(ctx, caller), caller), ref, ref.ID.First); err != nil {
			co.Log.Warn("leaving an unfinished transaction to the sweeper", "tx", ref.ID, "err", err)
		}
		cancel()
		co.active.end(ref.ID)
	}
}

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
