package txn

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Idempotent runs op, or returns the result of an earlier attempt with the same token. It repeats
// op after ErrAgain. If a client's retry fails, it looks for a stored result once more, because the
// first attempt may have been in flight.
func (co *Coordinator) Idempotent(
	ctx context.Context, mut Mutation, op func(Mutation) (*namespace.Result, error),
) (_ *namespace.Result, failed error) {
	// Storing results slows a small PUT by a quarter, and a single node loses no responses.
	if mut.Token.Session.IsZero() && !co.Cluster.Alone() {
		own := co.tokens.take()
		defer func() { co.tokens.release(own, failed) }()
		mut.Token = own
	}
	if r, err := co.StoredResult(ctx, mut); err != nil || r != nil {
		if err != nil {
			return nil, err
		}
		simhook.Reach(simhook.TokenReplayed)
		return r, r.Err()
	}
	if mut.in != 0 {
		if err := co.ConfirmSettingsIn(ctx, mut.in.Partition()); err != nil {
			return co.OrStoredResult(ctx, mut, err)
		}
	}
	retry := mut.isRetry()
	mut.pending, mut.assumed = &pendingEntries{}, &assumption{}
	var r *namespace.Result
	fences := 0
	err := co.Retry(ctx, func() (err error) {
		mut.assumed = mut.assumed.next()
		mut := mut
		if retry {
			var stored *namespace.Result
			mut.fence, fences = newFence(fences, mut.pending.highestFence()), fences+1
			if stored, err = co.fence(ctx, mut); err != nil || stored != nil {
				r = stored
				co.resumeFollowUp(ctx, stored)
				return err
			}
		}
		r, err = op(mut)
		if fenced := mut.pending.fenced.Swap(false); retry && err != nil && (fenced || r != nil && r.Fenced) {
			return Again(err) // a concurrent retry set a higher fence
		}
		return err
	})
	err = mut.pending.qualify(err)
	switch {
	case err != nil && retry:
		return co.OrStoredResult(ctx, mut, err)
	case err == nil && r != nil && r.Recalled:
		simhook.Reach(simhook.EntryRepeated)
		return r, r.Err()
	}
	return r, err
}

// decidersOf returns the partitions in which an attempt of mut may commit, or nil if that is any, as
// for a retry by key.
func (co *Coordinator) decidersOf(ctx context.Context, mut Mutation) ([]object.PartitionID, error) {
	ids := []object.PartitionID{mut.in.Partition()}
	if !mut.SameInodes || mut.in == 0 || ids[0] > co.LastAnnounced() {
		return nil, nil
	}
	in, err := co.GetAttr(ctx, mut.in)
	var fragments []*object.Inode
	if err == nil {
		fragments, err = co.Fragments(ctx, in)
	}
	switch {
	case object.IsKind(err, object.KindStale):
		return nil, nil // it may have had fragments, which are gone, unlike their results
	case err != nil:
		return nil, err
	}
	for _, f := range fragments {
		ids = append(ids, f.ID.Partition())
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// refusalAbove keeps a late first attempt from being applied in a fragment, if its retry was applied
// before the name had moved there. It returns what the earlier places of the name answer to the token.
func (co *Coordinator) refusalAbove(ctx context.Context, mut Mutation, id object.PartitionID, cmd *namespace.Command) (r *namespace.Result, err error) {
	if cmd.Token == nil || !mut.SameInodes || mut.in == 0 || mut.isRetry() || co.KnownSplit(mut.in) == nil {
		return nil, nil
	}
	for _, dir := range co.splitAbove(mut.in, id) {
		if dir.Partition() == id {
			continue
		}
		err = co.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
			r, err = v.Refusal(*cmd.Token)
			return err
		})
		if r != nil || err != nil {
			break
		}
	}
	return r, err
}

// StoredResult returns the result that an earlier attempt stored for mut's token, or nil.
func (co *Coordinator) StoredResult(ctx context.Context, mut Mutation) (*namespace.Result, error) {
	if !mut.isRetry() {
		return nil, nil
	}
	deciders, err := co.decidersOf(ctx, mut)
	if err != nil {
		return nil, err
	}
	if deciders == nil {
		deciders = slices.Collect(co.PartitionIDs(object.Control))
		if own := slices.Index(deciders, mut.in.Partition()); own > 0 { // a result there needs no other
			deciders[0], deciders[own] = deciders[own], deciders[0]
		}
	}
	for _, id := range deciders {
		var r *namespace.Result
		err := co.InView(ctx, id, func(v *namespace.View) (err error) {
			r, err = v.Result(namespace.Token{Session: mut.Token.Session, Seq: mut.Token.Seq})
			return err
		})
		if err != nil || r != nil {
			co.resumeFollowUp(ctx, r)
			return r, err
		}
	}
	return nil, nil
}

// AlreadySucceeded reports whether an earlier attempt of mut succeeded.
func (co *Coordinator) AlreadySucceeded(ctx context.Context, mut Mutation) (bool, error) {
	r, err := co.StoredResult(ctx, mut)
	return r != nil && !r.Failed, err
}

// OrStoredResult returns the stored result of an earlier attempt of mut if there is one. Otherwise
// it returns err, the failure of a step before the commit.
func (co *Coordinator) OrStoredResult(ctx context.Context, mut Mutation, err error) (*namespace.Result, error) {
	if r, rerr := co.StoredResult(ctx, mut); rerr == nil && r != nil {
		return r, r.Err()
	}
	return nil, err
}

// Refuse ends a mutation that has failed with err before it could call Idempotent. A client takes a
// refusal as final, so a retry first fences the attempts in flight, and returns the result of one that
// was applied.
func (co *Coordinator) Refuse(ctx context.Context, mut Mutation, err error) (*namespace.Result, error) {
	if !mut.isRetry() || types.IsTransient(err) || types.IsIndeterminate(err) || errors.Is(err, ErrAgain) {
		return co.OrStoredResult(ctx, mut, err)
	}
	return co.Idempotent(ctx, mut, func(Mutation) (*namespace.Result, error) { return nil, err })
}

// Withdraw ends the op of Idempotent with a refusal. It first fences the entries of mut that may still be
// applied, so that the refusal is certain, and returns the result of one that was applied after all.
func (co *Coordinator) Withdraw(ctx context.Context, mut Mutation, refusal error) (*namespace.Result, error) {
	if types.IsIndeterminate(refusal) || !types.IsIndeterminate(mut.pending.qualify(refusal)) {
		return nil, refusal
	}
	mut.fence = newFence(0, nil)
	stored, err := co.fence(ctx, mut)
	if stored != nil {
		co.resumeFollowUp(ctx, stored)
		return stored, stored.Err()
	}
	if err == nil { // otherwise the outcome stays indeterminate
		mut.pending.clear()
	}
	return nil, refusal
}

const outbidAfter = 8

// newFence returns the number of a retry's fence after it has tried so many. The highest number wins, and
// that may be one of an attempt that has ended. So every second try sets a further leading bit, which
// still leaves an attempt that is running the time to finish.
//
// A few dozen retries would use those bits up, and a mount's log repeats a token throughout an outage. So from
// outbidAfter tries on, the number is only slightly above the winner's, if that is known.
func newFence(tried int, winner []byte) object.FenceID {
	id := types.RandomID()
	if tried >= outbidAfter && len(winner) == len(id) {
		low, carry := bits.Add64(binary.BigEndian.Uint64(winner[8:]), binary.BigEndian.Uint64(id[8:]), 1)
		binary.BigEndian.PutUint64(id[:], binary.BigEndian.Uint64(winner)+carry)
		binary.BigEndian.PutUint64(id[8:], low)
		return id
	}
	binary.BigEndian.PutUint64(id[:], binary.BigEndian.Uint64(id[:])|^(uint64(math.MaxUint64)>>(tried/2)))
	return id
}

// fence makes the deciders refuse the in-flight entries of all attempts but the one with mut's fence.
// If such an entry was already applied, it returns its stored result.
// KindSessionEnded means that the session is ending, and that no earlier attempt took effect or
// ever will.
func (co *Coordinator) fence(ctx context.Context, mut Mutation) (*namespace.Result, error) {
	simhook.Reach(simhook.RetryFenced)
	var mu sync.Mutex // guards stored and ended
	var stored *namespace.Result
	var ended error
	fenceIn := func(ctx context.Context, id object.PartitionID) error {
		r, err := co.Propose(ctx, id, &namespace.Command{Token: mut.LogToken(), Fence: &namespace.Fence{}})
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err != nil:
			return err
		case r.Recalled:
			stored = r
			return nil
		case r.Fenced:
			mut.pending.noteFence(r.Winner)
			return Again(r.Err()) // with a new fence ID
		case r.Failed && r.Kind == object.KindSessionEnded:
			ended = r.Err() // conclusive only once all partitions have responded
			return nil
		}
		return r.Err()
	}
	deciders, err := co.decidersOf(ctx, mut)
	if err == nil && deciders == nil {
		err = co.InEvery(ctx, 64, fenceIn)
	} else if err == nil {
		var g errgroup.Group
		for _, id := range deciders {
			g.Go(func() error { return fenceIn(ctx, id) })
		}
		err = g.Wait()
	}
	if stored != nil {
		return stored, nil
	}
	return nil, cmp.Or(err, ended)
}

// pendingEntries records the partitions in which an entry of a mutation may still be applied. That
// is so when an indeterminate attempt is followed by a result that is not stored for the token,
// such as a conflict or a stale path. Any stored result for the token clears the partition.
type pendingEntries struct {
	mu         sync.Mutex
	partitions map[object.PartitionID]bool
	winner     []byte // the highest fence that has beaten one of the mutation's
	// fenced is set when another retry's fence has refused an entry. Not every operation returns that result.
	fenced atomic.Bool
}

// observe updates the record with the result of an entry. The receiver may be nil.
func (pending *pendingEntries) observe(id object.PartitionID, cmd *namespace.Command, r *namespace.Result) {
	if pending == nil || cmd.Token == nil {
		return
	}
	if r.Fenced {
		pending.fenced.Store(true)
	}
	pending.mu.Lock()
	defer pending.mu.Unlock()
	switch {
	case r.Kept():
		delete(pending.partitions, id)
	case r.Doubtful:
		if pending.partitions == nil {
			pending.partitions = map[object.PartitionID]bool{}
		}
		pending.partitions[id] = true
	}
}

// clear records that no entry can be applied any more.
func (pending *pendingEntries) clear() {
	pending.mu.Lock()
	defer pending.mu.Unlock()
	clear(pending.partitions)
}

func (pending *pendingEntries) noteFence(winner []byte) {
	pending.mu.Lock()
	defer pending.mu.Unlock()
	if bytes.Compare(winner, pending.winner) > 0 {
		pending.winner = winner
	}
}

func (pending *pendingEntries) highestFence() []byte {
	pending.mu.Lock()
	defer pending.mu.Unlock()
	return pending.winner
}

// qualify returns err, or KindTimeout if a pending entry could still contradict err.
func (pending *pendingEntries) qualify(err error) error {
	pending.mu.Lock()
	defer pending.mu.Unlock()
	if err == nil || len(pending.partitions) == 0 || types.IsIndeterminate(err) {
		return err
	}
	return object.Errorf(object.KindTimeout,
		"the outcome of the change is unknown; check it, or retry with the same token: %w", err)
}
