package quota

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// quotaWait is how long a change waits for other clients to renew their grants, whose data may
	// have been stored or dropped since.
	quotaWait = 2 * time.Second
	// recallWait is how long it waits for their spare, and for the grant of a silent client to lapse.
	recallWait = grantLease + 5*time.Second
)

// nodesGrant is the ID of the grant that changes without one of their own spend.
func nodesGrant() namespace.GrantID { return namespace.GrantID{} }

// contend repeats try until it has got what d needs, and recalls what is in its way. try returns a
// tally that started after since if that refuses it. own is the grant that try can spend, if any.
func (enf *Enforcer) contend(ctx context.Context, d *demand, own namespace.GrantID, try func(since time.Time) (*tally, error)) error {
	d.arrived = time.Now()
	for attempt, since := 0, recently(); time.Since(d.arrived) < enf.Coord.Timeout(); attempt++ {
		t, err := try(since)
		switch {
		case object.IsKind(err, object.KindConflict):
			err = background.Backoff(ctx, attempt)
		case t == nil:
			return err
		case d.freed != nil:
			if err := d.deductFreed(ctx); err != nil {
				return err
			}
			continue
		case t.started.After(d.arrived):
			if err = enf.makeWay(ctx, d, own, t, time.Since(d.arrived)); err == nil {
				err = background.Backoff(ctx, attempt)
			}
		}
		if err != nil {
			return err
		}
		since = time.Now()
	}
	return errContended()
}

func errContended() error {
	return object.Errorf(object.KindUnavailable, "nothing was changed, because too many writers compete for the rest of the bucket's quota: try again")
}

// makeWay recalls what keeps a demand from fitting, or returns KindQuota if waiting longer is of no
// use.
func (enf *Enforcer) makeWay(ctx context.Context, d *demand, own namespace.GrantID, t *tally, waited time.Duration) error {
	t, cleared, err := enf.clearUnfinished(ctx, d, t)
	if err != nil || cleared {
		return err
	}
	nodes, _ := t.ledger.Grant(nodesGrant())
	recallable, reachable := []namespace.Grant{nodes}, t.reachable(d.quota)
	var mine namespace.Usage
	if g, found := t.ledger.Grant(own); found && !own.IsZero() {
		recallable, mine = append(recallable, g), g.Pool.Plus(t.shares[own])
	}
	if d.renewed == 0 {
		for _, g := range t.ledger.Grants {
			d.renewed = max(d.renewed, g.Renewed)
		}
	}
	need := d.need.Over(mine)
	switch {
	case need.Fits(reachable):
		simhook.Reach(simhook.SharesRecalled)
		if err := enf.recallShares(ctx, d.quota.Bucket, recallable...); !types.IsTransient(err) {
			return err
		}
		return nil // another partition's share may do
	case waited < recallWait && need.Fits(reachable.Plus(t.awaited(own, d.renewed))), waited < quotaWait && d.need.Fits(t.left(d.quota)):
		return enf.recallSpare(ctx, t.ledger)
	}
	return d.refusal(t, t.free(d.quota, namespace.Usage{}))
}

// recallSpare makes the clients return their spare with their next renewals.
func (enf *Enforcer) recallSpare(ctx context.Context, l *namespace.Ledger) (err error) {
	if l.Recall == 0 {
		simhook.Reach(simhook.GrantsRecalled)
		_, err = enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: l.Bucket, Recall: true})
	}
	return err
}

// recallShares closes the shares of grants, and gives what is left of them back to the ledger. That
// breaks no promise: a client's share returns to its pool. It recalls what it can despite an error.
func (enf *Enforcer) recallShares(ctx context.Context, bucket object.InodeID, grants ...namespace.Grant) (failed error) {
	var mu sync.Mutex
	var closed []namespace.ClosedShare
	enf.eachPartition(func(id object.PartitionID) {
		for _, g := range grants {
			share, ok := g.Shares[id]
			if !ok {
				continue
			}
			st, err := enf.closeShare(ctx, id, namespace.CloseShare{Share: namespace.ShareRef{Bucket: bucket, Grant: g.ID, ID: share.ID}})
			mu.Lock()
			if err == nil {
				closed = append(closed, namespace.ClosedShare{Grant: g.ID, Partition: id, ID: share.ID, Spent: st.Spent})
			} else {
				failed = err
			}
			mu.Unlock()
		}
	})
	if len(closed) > 0 {
		if _, err := enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: bucket, Return: closed}); err != nil {
			return err
		}
	}
	return failed
}

func (enf *Enforcer) closeShare(ctx context.Context, id object.PartitionID, c namespace.CloseShare) (st *namespace.ShareState, err error) {
	err = enf.briefly(ctx, id, func(ctx context.Context) error {
		r, err := enf.Coord.Apply(ctx, id, &namespace.Command{CloseShare: &c})
		if err == nil {
			st = r.Share
		}
		return err
	})
	return st, unchanged(err)
}

func (enf *Enforcer) changeLedger(ctx context.Context, op *namespace.LedgerOp) (*namespace.Result, error) {
	r, err := enf.Coord.Apply(ctx, op.Bucket.Partition(), &namespace.Command{Ledger: op})
	return r, unchanged(err)
}

// unchanged makes the timeout of an entry about grants a certain failure of the client's change.
func unchanged(err error) error {
	if object.IsKind(err, object.KindTimeout) || errors.Is(err, context.DeadlineExceeded) {
		return object.Errorf(object.KindUnavailable, "nothing was changed, because the grants of the bucket's quota are unavailable: try again: %v", err)
	}
	return err
}

// openTally returns a complete tally of an open ledger that started after since. l is a recent read
// of it.
func (enf *Enforcer) openTally(ctx context.Context, l *namespace.Ledger, since time.Time) (*tally, error) {
	if l.Born == 0 {
		if _, err := enf.changeLedger(ctx, &namespace.LedgerOp{Bucket: l.Bucket}); err != nil {
			return nil, err
		}
		since = time.Now()
	}
	t, err := enf.tally(ctx, l.Bucket, since)
	if err == nil && (l.Born != 0 && t.ledger.Born != l.Born || t.incomplete != nil) {
		t, err = enf.tally(ctx, l.Bucket, time.Now())
	}
	if err == nil && t.incomplete != nil {
		return nil, t.incomplete
	}
	return t, err
}

// RecallFromNodes recalls the nodes' shares in a bucket, which an earlier quota may have allowed.
func (enf *Enforcer) RecallFromNodes(ctx context.Context, bucket object.InodeID) error {
	l, err := enf.ledger(ctx, bucket)
	if err != nil {
		return err
	}
	nodes, _ := l.Grant(nodesGrant())
	return enf.recallShares(ctx, bucket, nodes)
}
