package quota

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Spend admits a growth that the entry which commits mut causes, or returns KindQuota. It returns
// the mutation to commit instead. The caller must call done when the change has ended, successfully
// or not.
func (enf *Enforcer) Spend(ctx context.Context, mut txn.Mutation, g Growth) (_ txn.Mutation, done func(), err error) {
	if !g.Exempt && g.Bytes > 0 {
		buckets, err := enf.bucketsOf(ctx, g.In)
		if err != nil {
			return mut, nil, err
		} else if len(buckets) > 1 {
			return enf.spendInEach(ctx, mut, g, buckets, buckets[0])
		}
	}
	return enf.spendAtHome(ctx, mut, g)
}

// spendAtHome is Spend in the first bucket of g.In.
func (enf *Enforcer) spendAtHome(ctx context.Context, mut txn.Mutation, g Growth) (_ txn.Mutation, done func(), err error) {
	q, ok, err := enf.quotaFor(ctx, g)
	if err != nil || !ok {
		return mut, func() { enf.consumeReservation(ctx, mut, g) }, err
	}
	f := &funding{Enforcer: enf, demand: enf.newDemand(q, g), partition: g.partition()}
	if g.Accepted {
		f.client = grantOf(ctx, mut)
	}
	spend := f.atHand(ctx)
	if spend == nil {
		if spend, err = f.fund(ctx); err != nil {
			return mut, nil, err
		}
	}
	mut.Spend = &txn.Spend{Spend: spend, Refill: f.refill}
	return mut, func() { enf.consumeReservation(ctx, mut, g) }, nil
}

// funding finds the share that one entry spends.
type funding struct {
	*Enforcer
	*demand
	partition object.PartitionID
	client    namespace.GrantID // whose grant to spend, if there is one
	// outrun means that other entries have spent a share first, so this one should bring its own.
	outrun  bool
	refills int
}

// spend returns the entry's Spend, or nil if it needs nothing.
func (f *funding) spend(grant namespace.GrantID, share namespace.Share) *namespace.Spend {
	if f.need == (namespace.Usage{}) {
		return nil
	}
	return &namespace.Spend{Bucket: f.quota.Bucket, Grant: grant, Partition: f.partition, Need: f.need, Share: share}
}

// atHand returns a Spend if the partition seems to have the share already. The entry checks that.
func (f *funding) atHand(ctx context.Context) *namespace.Spend {
	if !f.client.IsZero() {
		if f.seemsCovered(ctx, f.partition, f.quota.Bucket, f.client, f.need) {
			return f.spend(f.client, namespace.Share{})
		}
		if f.seemsGranted(ctx, f.quota.Bucket, f.client) {
			return nil
		}
	}
	if f.seemsCovered(ctx, f.partition, f.quota.Bucket, nodesGrant(), f.need) {
		return f.spend(nodesGrant(), namespace.Share{})
	}
	return nil
}

// peek reads a partition from the local replica, which may be stale, or else from its leader.
func (enf *Enforcer) peek(ctx context.Context, id object.PartitionID, read func(*namespace.View) error) error {
	p, err := enf.Coord.Partition(id)
	if err != nil {
		return err
	}
	if r := p.Local(); r != nil {
		return txn.InLocalView(ctx, r, read)
	}
	return enf.Coord.InView(ctx, id, read)
}

func (enf *Enforcer) seemsCovered(
	ctx context.Context, id object.PartitionID, bucket object.InodeID, grant namespace.GrantID, need namespace.Usage,
) bool {
	var st namespace.ShareState
	err := enf.peek(ctx, id, func(v *namespace.View) (err error) {
		st, err = v.Share(bucket, grant, namespace.Share{})
		return err
	})
	return err == nil && need.Fits(st.Left())
}

func (enf *Enforcer) seemsGranted(ctx context.Context, bucket object.InodeID, grant namespace.GrantID) (found bool) {
	err := enf.peek(ctx, bucket.Partition(), func(v *namespace.View) (err error) {
		found, err = v.HasGrant(bucket, grant)
		return err
	})
	return err == nil && found
}

// maxRefills bounds how often an entry is proposed again for lack of a share.
const maxRefills = 100

// refill implements txn.Spend.Refill.
func (f *funding) refill(ctx context.Context, id object.PartitionID) (*namespace.Spend, error) {
	if f.refills++; f.refills > maxRefills {
		return nil, errContended()
	}
	if f.refills > 1 {
		if err := background.Backoff(ctx, f.refills-2); err != nil {
			return nil, err
		}
	}
	f.partition, f.outrun = id, true
	return f.fund(ctx)
}

// fund has the ledger allot the share, and recalls what is in the way.
func (f *funding) fund(ctx context.Context) (spend *namespace.Spend, err error) {
	err = f.contend(ctx, f.demand, f.client, func(since time.Time) (t *tally, err error) {
		spend, t, err = f.allot(ctx, since)
		return t, err
	})
	return spend, err
}

// allot makes one attempt, with a tally that started after since. It returns that tally if it
// refuses the entry, or is too old to admit it.
func (f *funding) allot(ctx context.Context, since time.Time) (*namespace.Spend, *tally, error) {
	if f.need == (namespace.Usage{}) {
		return nil, nil, nil
	}
	allotting := f.account(f.quota.Bucket).allottingIn(f.partition)
	if err := allotting.acquire(ctx); err != nil {
		return nil, nil, err
	}
	defer allotting.release()
	l, err := f.ledger(ctx, f.quota.Bucket)
	if err != nil {
		return nil, nil, err
	}
	g, found := l.Grant(f.client)
	if !found {
		g, _ = l.Grant(nodesGrant())
	}
	st, err := f.openShare(ctx, g)
	if err != nil {
		return nil, nil, err
	}
	missing := f.need.Over(st.Left())
	if missing == (namespace.Usage{}) && !f.outrun {
		return f.spend(g.ID, st.Share), nil, nil
	}
	wanted := f.need.Plus(f.extra(g.Pool.Over(f.need), 2, 16, st.Share))
	op := &namespace.LedgerOp{Bucket: l.Bucket, Grant: g.ID, Allot: &namespace.AllotShare{Partition: f.partition, FromPool: f.need.Min(g.Pool)}}
	if !g.Lapsed {
		op.Allot.FromPool = wanted.Min(g.Pool)
	}
	if !f.need.Fits(g.Pool) {
		t, err := f.openTally(ctx, l, since)
		if err != nil {
			return nil, nil, err
		}
		op.Headroom = t.headroom(f.quota)
		free := op.Headroom.Free
		if t.ledger.Born == l.Born { // either may be the newer one
			free = free.Min(op.Headroom.In(l))
		}
		free = free.Max(namespace.Usage{})
		if !missing.Fits(g.Pool.Plus(free)) || f.needsNewTally(t, free) {
			return nil, t, nil
		}
		wanted = f.need.Plus(f.extra(free.Over(f.need), 8, 2*int64(f.Coord.DataPartitions()), st.Share))
		op.Issue = wanted.Over(op.Allot.FromPool).Min(free)
	}
	if op.Issue.Plus(op.Allot.FromPool) == (namespace.Usage{}) {
		return f.spend(g.ID, st.Share), nil, nil
	}
	r, err := f.changeLedger(ctx, op)
	if err != nil {
		return nil, nil, err
	}
	return f.spend(g.ID, r.Share.Share), nil, nil
}

// openShare returns the state of a grant's share in the partition. It gives a closed one back to
// the ledger, and then fails with KindConflict.
func (f *funding) openShare(ctx context.Context, g namespace.Grant) (st namespace.ShareState, err error) {
	share, ok := g.Shares[f.partition]
	if !ok {
		return st, nil
	}
	err = f.Coord.InView(ctx, f.partition, func(v *namespace.View) (err error) {
		st, err = v.Share(f.quota.Bucket, g.ID, share)
		return err
	})
	if err != nil || !st.Closed {
		return st, err
	}
	g.Shares = map[object.PartitionID]namespace.Share{f.partition: share}
	if err := f.recallShares(ctx, f.quota.Bucket, g); err != nil {
		return st, err
	}
	return st, object.Errorf(object.KindConflict, "the partition's share of the quota was recalled")
}

// extra returns how much a share gets beyond the need of one entry. It starts at a small part of
// what is available, because a tree spans many partitions, and doubles up to a large part.
func (f *funding) extra(available namespace.Usage, large, small int64, has namespace.Share) namespace.Usage {
	most := namespace.Usage{Bytes: 4 << 30, Inodes: 1 << 16}
	if f.need.Unfinished() != (namespace.Usage{}) {
		most = most.AsUnfinished()
	}
	return limited(f.quota, available.Div(small).Max(has.Size).Min(available.Div(large)).Min(most))
}

// demand is a change's claim on a quota.
type demand struct {
	arrived  time.Time
	quota    control.Quota
	need     namespace.Usage
	freed    func(context.Context) (namespace.Usage, error) // nil once it is deducted
	replaces *object.Spot                                   // as in Growth
	// renewed is the ledger's latest renewal when the demand first had to wait.
	renewed uint64
}

func (enf *Enforcer) newDemand(q control.Quota, g Growth) *demand {
	return &demand{arrived: time.Now(), quota: q, need: limited(q, g.Usage), freed: g.Freed, replaces: g.Replaces}
}

// needsNewTally reports whether a cached tally is too near the limit to admit the demand. It lacks the
// latest growth that no quota refuses.
func (d *demand) needsNewTally(t *tally, free namespace.Usage) bool {
	const margin = 64
	return !t.started.After(d.arrived) && !d.need.Fits(free.Div(margin))
}

// deductFreed lowers the need by what the change replaces. For a whole file it needs the allowance instead.
func (d *demand) deductFreed(ctx context.Context) error {
	freed, err := d.freed(ctx)
	if d.replaces != nil {
		d.need = d.need.Plus(d.need.Min(freed).AsUnfinished())
	}
	d.need, d.freed = d.need.Over(freed), nil
	return err
}
