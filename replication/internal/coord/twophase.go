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

// liveTxs are the transactions that this node is driving right now: who meets
// one waits for it instead of refusing it.
type liveTxs struct {
	mu   sync.Mutex
	done map[namespace.TxID]chan struct{}
}

func (l *liveTxs) begin(id namespace.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done[id] = make(chan struct{})
}

func (l *liveTxs) end(id namespace.TxID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.done[id]; c != nil {
		close(c)
		delete(l.done, id)
	}
}

func (l *liveTxs) get(id namespace.TxID) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done[id]
}

// Operation is one participant's part of a transaction.
type Operation struct {
	Partition object.PartitionID
	Do        namespace.Half
}

// Transaction is a two-partition operation: the halves in the order they are
// prepared, then the entry that decides.
type Transaction struct {
	Operations []Operation
	Decider    object.PartitionID
	// Decide gets the results of the participants' entries, in order.
	Decide func(prepared []*namespace.Result) *namespace.Decide
	Epoch  uint64
	// BeforeDecide runs between the halves and the decision (a directory rename's epochs, the look at what a change in place keeps).
	BeforeDecide func(ctx context.Context) error
	// KeepsRecord: who called keeps a record for as long as a mark of this may come (a directory's rename).
	KeepsRecord bool
	// FinishLazily: the answer need not wait for the halves to be finished, since no
	// reader can tell.
	FinishLazily bool
}

// byPartition gathers the halves of each partition, in the order of the first of each.
func (p *Transaction) byPartition() (parts []object.PartitionID, halves [][]namespace.Half) {
	for _, h := range p.Operations {
		i := slices.Index(parts, h.Partition)
		if i < 0 {
			i = len(parts)
			parts, halves = append(parts, h.Partition), append(halves, nil)
		}
		halves[i] = append(halves[i], h.Do)
	}
	return parts, halves
}

// Transact runs a plan. It goes on to its end even when ctx ends; a crash
// leaves it to whoever settles it. errAgain: resolve anew.
func (co *Coordinator) Transact(ctx context.Context, mut Mutation, p Transaction) (*namespace.Result, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), background.StepTimeout)
	parts, halves := p.byPartition()
	others := parts[1:]
	var prepared []*namespace.Result
	ref := namespace.TxRef{Decider: p.Decider}
	var mark uint64
	for i, part := range parts {
		cmd := &namespace.Command{Epoch: p.Epoch, Prepare: &namespace.Prepare{Tx: ref.ID, Decider: p.Decider, Halves: halves[i]}}
		var mine *namespace.TxID
		if i == 0 {
			cmd.Prepare.Others = others
		} else {
			mine = &ref.ID
		}
		r, err := co.apply(ctx, part, cmd, mine, nil)
		if err != nil {
			if i > 0 {
				co.giveUp(ref, others, cancel)
			} else {
				cancel()
			}
			return r, p.undecided(err)
		}
		if i == 0 {
			ref.ID, mark = r.Tx, r.Mark
			co.live.begin(ref.ID)
		}
		prepared = append(prepared, r)
	}
	r, err := co.decide(ctx, mut, p, ref, mark, prepared)
	if err != nil {
		co.giveUp(ref, others, cancel)
		return r, err
	}
	if r.Recalled {
		// An earlier attempt of the same mutation happened: this one must not.
		co.giveUp(ref, others, cancel)
		return r, nil
	}
	finish := func() {
		defer cancel()
		co.finish(ctx, ref.ID, others, true)
	}
	if p.FinishLazily {
		co.Background.Go(finish)
	} else {
		finish()
	}
	return r, nil
}

// undecided is the error of a plan whose halves did not all get prepared. An entry of unknown
// outcome may still come and leave a mark; but the step that decides was not sent, and is not, so
// whoever settles the mark undoes it: the operation did not happen, and never will. Not so for the
// caller of two kinds: halves that take references name chunks until they are undone, which
// may not be deleted; and a directory's rename keeps its record while a mark of it may come.
func (p *Transaction) undecided(err error) error {
	if !object.IsKind(err, object.KindTimeout) || p.KeepsRecord || slices.ContainsFunc(p.Operations, func(h Operation) bool { return h.Do.Refs != nil }) {
		return err
	}
	return object.Errorf(object.KindUnavailable, "nothing was changed, since a partition did not answer in time: try again: %w", err)
}

func (co *Coordinator) decide(ctx context.Context, mut Mutation, p Transaction, ref namespace.TxRef, mark uint64, prepared []*namespace.Result) (*namespace.Result, error) {
	if p.BeforeDecide != nil {
		if err := p.BeforeDecide(ctx); err != nil {
			return nil, err
		}
	}
	d := p.Decide(prepared)
	d.Tx, d.Mark = ref.ID, mark
	return co.apply(ctx, p.Decider, mut.stamp(&namespace.Command{Epoch: p.Epoch, Decide: d}), &ref.ID, mut.doubts)
}

// giveUp ends a transaction that did not come about, or of which that is not
// known: the decider has the last word.
func (co *Coordinator) giveUp(ref namespace.TxRef, others []object.PartitionID, cancel context.CancelFunc) {
	defer cancel()
	ctx, stop := co.Background.Detached()
	defer stop()
	r, err := co.Propose(ctx, ref.Decider, &namespace.Command{RefuseTx: &namespace.RefuseTx{Tx: ref.ID}})
	if err != nil {
		co.live.end(ref.ID)
		co.Log.Warn("a transaction is left to the sweeper", "tx", ref.ID, "err", err)
		return
	}
	co.finish(ctx, ref.ID, others, r.Outcome)
}

// finish finishes every participant, the first one last.
func (co *Coordinator) finish(ctx context.Context, id namespace.TxID, others []object.PartitionID, committed bool) error {
	defer co.live.end(id)
	for _, part := range append(others[:len(others):len(others)], id.First) {
		r, err := co.Propose(ctx, part, &namespace.Command{Finish: &namespace.Finish{Tx: id, Committed: committed}})
		if err != nil {
			co.Log.Warn("a transaction is left to the sweeper", "tx", id, "err", err)
			return err
		}
		co.drive(r.Drive)
	}
	return nil
}

// maxMeets bounds how often one step waits for what is in its way.
const maxMeets = 100

// AwaitTx deals with a transaction that is in the way of an entry at a partition:
// it waits for one that is being driven here, and settles any other. mine
// gives way when it is the younger.
func (co *Coordinator) AwaitTx(ctx context.Context, ref namespace.TxRef, at object.PartitionID, attempt int, mine *namespace.TxID) error {
	if attempt >= maxMeets { // a caller without a deadline waits no longer either
		return object.Errorf(object.KindConflict, "too many concurrent changes of the same names: try again")
	}
	if mine != nil {
		if older(ref.ID, *mine) {
			return Again(object.Errorf(object.KindConflict, "an older operation on the same name goes first"))
		}
		return co.ResolveTx(ctx, ref, at)
	}
	if attempt < 3 {
		if c := co.live.get(ref.ID); c == nil {
			return background.Backoff(ctx, attempt)
		}
	}
	if c := co.live.get(ref.ID); c != nil {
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

// older orders transactions; any total order does, so long as all agree.
func older(a, b namespace.TxID) bool {
	if a.Seq != b.Seq {
		return a.Seq < b.Seq
	}
	return a.First < b.First
}

// ResolveTx brings a transaction to its end, whoever began it: the decider shows
// its outcome or refuses it for ever, and then the halves are finished. at is
// where its mark was met.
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
		if done, err := co.forward(ctx, rec); done || err != nil {
			return err
		}
	}
	r, err := co.Propose(ctx, ref.Decider, &namespace.Command{RefuseTx: &namespace.RefuseTx{Tx: ref.ID}})
	if err != nil {
		return err
	}
	if rec == nil {
		// The first participant has finished; a mark that is still there came late.
		_, err := co.Propose(ctx, at, &namespace.Command{Finish: &namespace.Finish{Tx: ref.ID, Committed: r.Outcome}})
		return err
	}
	return co.finish(ctx, ref.ID, rec.Others, r.Outcome)
}

// forward sends the deciding step that a record carries. done: it was decided
// and finished; else it can only be refused.
func (co *Coordinator) forward(ctx context.Context, rec *namespace.Transaction) (done bool, err error) {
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

// drive brings what an entry began to its end before the answer. What fails
// is left to the sweeper.
func (co *Coordinator) drive(refs []namespace.TxRef) {
	for _, ref := range refs {
		co.live.begin(ref.ID)
		ctx, cancel := co.Background.Detached()
		if err := co.ResolveTx(ctx, ref, ref.ID.First); err != nil {
			co.Log.Warn("a transaction is left to the sweeper", "tx", ref.ID, "err", err)
		}
		cancel()
		co.live.end(ref.ID)
	}
}
