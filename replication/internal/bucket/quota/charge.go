package quota

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// chargeRenewal is how often the grant of a long change is renewed.
const chargeRenewal = time.Second

// Charge admits a growth that no single entry causes, or returns KindQuota. It costs two entries
// more than Spend, because the growth gets a grant of its own, which is renewed until ctx ends. The
// caller must call done when the change has ended, successfully or not.
func (enf *Enforcer) Charge(ctx context.Context, g Growth) (done func(), err error) {
	q, ok, err := enf.quotaFor(ctx, g)
	if err != nil || !ok {
		return func() {}, err
	}
	d, id := enf.newDemand(q, g), types.RandomID()
	var held *namespace.Result
	err = enf.contend(ctx, d, nodesGrant(), func(since time.Time) (*tally, error) {
		if d.need == (namespace.Usage{}) {
			return nil, nil
		}
		l, err := enf.ledger(ctx, q.Bucket)
		if err != nil {
			return nil, err
		}
		t, err := enf.openTally(ctx, l, since)
		if err != nil {
			return nil, err
		}
		if t = t.withoutUpload(g.Completes); !d.need.Fits(t.headroom(q).Free) || d.needsNewTally(t, t.headroom(q).Free) {
			return t, nil
		}
		id = types.RandomID() // an attempt whose response was lost has left a grant, which lapses
		held, err = enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: q.Bucket, Grant: id, Issue: d.need, Headroom: t.headroom(q),
			Renew: &namespace.RenewGrant{Brief: true}})
		return nil, err
	})
	if err != nil || held == nil || held.Failed {
		return func() {}, err
	}
	renewing, stop := context.WithCancel(ctx)
	latest := make(chan uint64, 1)
	go func() { latest <- enf.keepRenewed(renewing, q.Bucket, id, held.Index) }()
	return func() {
		stop()
		enf.Background.CleanUp(func(ctx context.Context) { // otherwise the grant lapses
			_, _ = enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: q.Bucket, Grant: id, Renew: &namespace.RenewGrant{Was: <-latest, Trim: d.need}})
		})
	}, nil
}

// ChargePeak is Charge for a change that adds up to peak, before its removals bring that down to g.Usage.
// The difference is unfinished data, unless the quota itself has space for it.
func (enf *Enforcer) ChargePeak(ctx context.Context, g Growth, peak namespace.Usage) (done func(), err error) {
	q, ok, err := enf.QuotaAt(ctx, g.In)
	if err != nil || !ok {
		return func() {}, err
	}
	growth := limited(q, g.Usage)
	surplus := limited(q, peak).Over(growth)
	g.Usage = growth.Plus(surplus.AsUnfinished())
	if done, err = enf.Charge(ctx, g); object.IsKind(err, object.KindQuota) && surplus != (namespace.Usage{}) {
		g.Usage = growth.Plus(surplus)
		if done, other := enf.Charge(ctx, g); other == nil {
			return done, nil
		}
	}
	return done, err
}

// keepRenewed renews a charge's grant until ctx ends. It takes and returns its Grant.Renewed.
func (enf *Enforcer) keepRenewed(ctx context.Context, bucket object.InodeID, id namespace.GrantID, renewed uint64) uint64 {
	for wait.Sleep(ctx, chargeRenewal) == nil {
		renewed = enf.renewCharge(bucket, id, renewed)
	}
	return renewed
}

// renewCharge renews a charge's grant once. The end of the change does not cancel it, because only
// its outcome says how to release the grant.
func (enf *Enforcer) renewCharge(bucket object.InodeID, id namespace.GrantID, was uint64) (renewed uint64) {
	ctx, cancel := enf.Background.Detached()
	defer cancel()
	r, err := enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: bucket, Grant: id, Renew: &namespace.RenewGrant{Was: was, Brief: true}})
	if err == nil {
		return r.Index
	}
	l, err := enf.ledger(ctx, bucket) // the renewal may have been applied
	if err != nil {
		return was
	}
	g, _ := l.Grant(id)
	return g.Renewed
}
