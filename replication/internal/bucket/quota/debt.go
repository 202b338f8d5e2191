package quota

import (
	"context"
	"encoding/binary"
	"maps"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A debt is what a bucket's mounts have written to linked files beyond the quota of another bucket. The
// ledger keeps it as a grant that nobody spends. See "Files in several buckets" in DESIGN.md.

// debtPrefix begins the ID of a debt, and the root of the overdrawn bucket ends it.
const debtPrefix = "overdraw"

func debtTo(bucket object.InodeID) namespace.GrantID {
	return namespace.GrantID(binary.BigEndian.AppendUint64([]byte(debtPrefix), uint64(bucket)))
}

// overdrawnBy returns the bucket to which a grant is a debt, or 0 if it is none.
func overdrawnBy(id namespace.GrantID) object.InodeID {
	if string(id[:len(debtPrefix)]) != debtPrefix {
		return 0
	}
	return object.InodeID(binary.BigEndian.Uint64(id[len(debtPrefix):]))
}

// overdraw adds a growth that the bucket g.In has refused to the debt of another. No quota refuses that.
func (enf *Enforcer) overdraw(ctx context.Context, debtor object.InodeID, g Growth) error {
	q, _ := enf.Cluster.State().Quota(debtor)
	d := enf.newDemand(q, g)
	if d.need.Bytes > 0 && d.freed != nil {
		if err := d.deductFreed(ctx); err != nil {
			return err
		}
	}
	for attempt := 0; d.need.Bytes > 0; attempt++ {
		err := enf.addDebt(ctx, debtor, debtTo(g.In), d.need.Bytes)
		if object.IsKind(err, object.KindBusy) { // a full ledger must not lose data; the file still counts in the debtor
			return nil
		} else if !object.IsKind(err, object.KindConflict) {
			return err
		} else if attempt == maxRefills {
			return errContended()
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return err
		}
	}
	return nil
}

// addDebt makes one attempt. After KindConflict the next may succeed.
func (enf *Enforcer) addDebt(ctx context.Context, debtor object.InodeID, id namespace.GrantID, bytes int64) error {
	l, err := enf.ledger(ctx, debtor)
	if err == nil && l.Born == 0 {
		if _, err = enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: debtor}); err == nil {
			l, err = enf.ledger(ctx, debtor)
		}
	}
	if err != nil {
		return err
	}
	debt, _ := l.Grant(id)
	_, err = enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: debtor, Grant: id, Issue: namespace.Usage{UnfinishedBytes: bytes},
		Headroom: namespace.Headroom{Born: l.Born, Issued: l.Issued, Free: namespace.Usage{UnfinishedBytes: unlimited}},
		Renew:    &namespace.RenewGrant{Was: debt.Renewed, Brief: true}})
	return err
}

// debtState is the state that a sweeper times for a debt.
type debtState struct {
	bucket object.InodeID
	id     namespace.GrantID
}

// sweepDebt lowers a debt to what the other bucket is still over its quota. It leaves out what was added
// in the last auditEvery, whose writes may not be committed yet.
func (sw *sweeper) sweepDebt(ctx context.Context, bucket object.InodeID, debt namespace.Grant) error {
	state := debtState{bucket, debt.ID}
	if _, ok := sw.owed[state]; !ok {
		sw.owed[state] = debt.Pool
	}
	if sw.age(state) < auditEvery {
		return nil
	}
	other, _ := sw.Cluster.State().Quota(overdrawnBy(debt.ID))
	excess, err := sw.overcommitment(ctx, other)
	if trim := sw.owed[state].Over(excess.AsUnfinished()); err == nil && trim != (namespace.Usage{}) {
		_, err = sw.changeLedger(ctx, &namespace.LedgerOp{Bucket: bucket, Grant: debt.ID,
			Renew: &namespace.RenewGrant{Was: debt.Renewed, Brief: true, Trim: trim}})
	}
	if !object.IsKind(err, object.KindConflict) { // the entry may have been applied, so it is not repeated
		delete(sw.meeting, state)
	}
	return err
}

// forgetDebts drops the amounts of the debts that are no longer timed.
func (sw *sweeper) forgetDebts() {
	maps.DeleteFunc(sw.owed, func(state debtState, _ namespace.Usage) bool {
		_, timed := sw.seen[state]
		return !timed
	})
}

// overcommitment returns by how many bytes a bucket's usage and grants exceed its quota.
func (enf *Enforcer) overcommitment(ctx context.Context, q control.Quota) (u namespace.Usage, _ error) {
	if q.Bytes == 0 {
		return u, nil
	}
	t, err := enf.tally(ctx, q.Bucket, recently())
	if err != nil {
		return u, err
	}
	return namespace.Usage{Bytes: max(0, -t.headroom(q).Free.Bytes)}, t.incomplete
}
