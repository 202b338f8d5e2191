package quota

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The leader of a partition ends what it has seen unchanged for long enough, by its AwakeClock. A
// new leader starts counting again.
const (
	// sweepEvery is how often the ledgers of known quotas are swept, and sweepAllEvery all records.
	sweepEvery, sweepAllEvery = time.Second, time.Minute
	// grantLease is how long a grant counts against the quota without a renewal, and lapsedLife how
	// long it can be spent after that.
	grantLease, lapsedLife = 10 * time.Second, 24 * time.Hour
	// recallLife is how long a recall lasts.
	recallLife = 3 * time.Second
	// auditEvery is how often the nodes' shares are checked against growth that no quota refuses.
	auditEvery = 10 * time.Second
	// idleLife is how long an unused share or ledger is kept.
	idleLife = 5 * time.Minute
)

// lapsedLimit bounds the lapsed grants of a bucket together, and so how far they can exceed a quota.
func lapsedLimit(q control.Quota) namespace.Usage {
	return limitsOf(q).Min(namespace.Usage{Bytes: 1 << 30, Inodes: 1 << 16})
}

// sweeper times the records of one kind.
type sweeper struct {
	*Enforcer
	// seen has since when each state that the last sweep met has lasted, and meeting those of this one.
	seen, meeting map[any]time.Duration
	// owed has what each debt was when its timing began.
	owed map[debtState]namespace.Usage
}

// The states that a sweeper times.
type (
	grantState struct {
		bucket  object.InodeID
		id      namespace.GrantID
		renewed uint64
	}
	recallState struct {
		bucket object.InodeID
		index  uint64
	}
	ledgerState struct {
		bucket object.InodeID
		issued namespace.Usage
	}
	auditState struct {
		ledgerState
		quota control.Quota
	}
	shareState struct {
		ref   namespace.ShareRef
		state namespace.ShareState
	}
)

// Tasks let grants lapse, and remove unused shares and ledgers.
func (enf *Enforcer) Tasks() []jobs.Task {
	ledgers, shares := &sweeper{Enforcer: enf, owed: map[debtState]namespace.Usage{}}, &sweeper{Enforcer: enf}
	sweptAll := time.Now()
	return []jobs.Task{{First: sweepEvery, Every: sweepEvery, Run: func(ctx context.Context) error {
		if enf.Cluster.State() == nil {
			return jobs.ErrSkipped
		}
		all, homes := time.Since(sweptAll) > sweepAllEvery, map[object.PartitionID]bool{}
		if all {
			sweptAll = time.Now()
		}
		for _, q := range enf.Cluster.State().Quotas {
			homes[q.Bucket.Partition()] = true
		}
		for state := range ledgers.seen { // its quota may be gone
			if l, ok := state.(ledgerState); ok {
				homes[l.bucket.Partition()] = true
			}
		}
		return ledgers.pass(ctx, func(id object.PartitionID) bool { return all || homes[id] }, ledgers.sweepLedgers)
	}}, {First: sweepAllEvery, Every: sweepAllEvery, Run: func(ctx context.Context) error {
		return shares.pass(ctx, func(object.PartitionID) bool { return true }, shares.sweepShares)
	}}}
}

// pass sweeps the selected partitions that this node leads.
func (sw *sweeper) pass(
	ctx context.Context, selected func(object.PartitionID) bool, sweep func(context.Context, object.PartitionID, *txn.Replica) error,
) (failed error) {
	sw.meeting = map[any]time.Duration{}
	for p, r := range sw.Coord.Led(txn.FirstData) {
		if selected(p.ID) {
			if err := sweep(ctx, p.ID, r); !object.IsKind(err, object.KindConflict) {
				failed = cmp.Or(failed, err)
			}
		}
	}
	sw.seen = sw.meeting
	sw.forgetDebts()
	return failed
}

// age returns how long a state has lasted.
func (sw *sweeper) age(state any) time.Duration {
	now := sw.Cluster.Awake.Now()
	since, ok := sw.seen[state]
	if !ok {
		since = now
	}
	sw.meeting[state] = since
	return now - since
}

func (sw *sweeper) sweepShares(ctx context.Context, id object.PartitionID, r *txn.Replica) error {
	var shares map[namespace.ShareRef]namespace.ShareState
	err := txn.InLocalView(ctx, r, func(v *namespace.View) (err error) {
		shares, err = v.Shares(0)
		return err
	})
	for ref, st := range shares {
		// After a failure the rest only ages, so that a ledger that does not respond delays the pass once.
		if sw.age(shareState{ref, st}) > simhook.Size(simhook.IdleShareLife, idleLife) && err == nil {
			err = sw.forgetShare(ctx, id, ref)
		}
	}
	return err
}

func (sw *sweeper) sweepLedgers(ctx context.Context, _ object.PartitionID, r *txn.Replica) error {
	var ledgers []*namespace.Ledger
	errs := []error{txn.InLocalView(ctx, r, func(v *namespace.View) (err error) {
		ledgers, err = v.Ledgers()
		return err
	})}
	for _, l := range ledgers {
		errs = append(errs, sw.sweepLedger(ctx, l))
	}
	return errors.Join(errs...)
}

func (sw *sweeper) sweepLedger(ctx context.Context, l *namespace.Ledger) error {
	q, _ := sw.Cluster.State().Quota(l.Bucket)
	state := ledgerState{l.Bucket, l.Issued}
	idle := sw.age(state) > simhook.Size(simhook.IdleShareLife, idleLife)
	var errs []error
	change := func(op namespace.LedgerOp) {
		op.Bucket = l.Bucket
		_, err := sw.changeLedger(ctx, &op)
		errs = append(errs, err)
	}
	for _, g := range l.Grants {
		switch silent := sw.age(grantState{l.Bucket, g.ID, g.Renewed}); {
		case g.ID.IsZero():
			if idle || sw.isOvercommitted(ctx, auditState{state, q}) {
				errs = append(errs, sw.recallShares(ctx, l.Bucket, g))
			}
		case overdrawnBy(g.ID) != 0:
			errs = append(errs, sw.sweepDebt(ctx, l.Bucket, g))
		case silent > grantLease && (!g.Lapsed || silent > simhook.Size(simhook.LapsedGrantLife, lapsedLife)):
			if err := sw.recallShares(ctx, l.Bucket, g); err != nil {
				errs = append(errs, err)
				continue
			}
			simhook.Reach(simhook.GrantLapsed)
			change(namespace.LedgerOp{Grant: g.ID, Lapse: &namespace.LapseGrant{Was: g.Renewed, Limit: lapsedLimit(q), Forfeit: g.Lapsed}})
		}
	}
	if l.Recall != 0 && sw.age(recallState{l.Bucket, l.Recall}) >= recallLife {
		change(namespace.LedgerOp{EndRecall: l.Recall})
	}
	if idle && len(l.Grants) == 0 {
		change(namespace.LedgerOp{Close: true})
	}
	return errors.Join(errs...)
}

// isOvercommitted reports whether a bucket's usage and grants exceed its quota. It looks when the
// ledger or the quota has changed, and otherwise once in auditEvery.
func (sw *sweeper) isOvercommitted(ctx context.Context, state auditState) bool {
	if _, known := sw.seen[state]; sw.age(state) < auditEvery && known {
		return false
	}
	sw.meeting[state] = sw.Cluster.Awake.Now()
	t, err := sw.tally(ctx, state.bucket, recently())
	if err != nil {
		return false
	}
	free := t.headroom(state.quota).Free
	return free != free.Max(namespace.Usage{})
}

// forgetShare deletes the record of a share, once the ledger no longer lists it.
func (sw *sweeper) forgetShare(ctx context.Context, id object.PartitionID, ref namespace.ShareRef) error {
	l, err := sw.ledger(ctx, ref.Bucket)
	if err != nil {
		return err
	}
	if g, _ := l.Grant(ref.Grant); g.Shares[id].ID == ref.ID {
		g.Shares = map[object.PartitionID]namespace.Share{id: g.Shares[id]}
		if err := sw.recallShares(ctx, ref.Bucket, g); err != nil {
			return err
		}
	}
	_, err = sw.closeShare(ctx, id, namespace.CloseShare{Share: ref, Forget: true})
	return err
}
