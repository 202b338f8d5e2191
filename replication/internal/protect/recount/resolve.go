package recount

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// parallel is how many partitions resolve their transactions at a time.
	parallel = 16
	// resolveGrace lets the transactions of running requests finish by themselves.
	resolveGrace = 250 * time.Millisecond
)

// resolveOpen ends every transaction that is open in a partition when it is called.
func (svc *Service) resolveOpen(ctx context.Context, id object.PartitionID) error {
	for after := (namespace.TxID{}); ; {
		var open []namespace.TxRef
		err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			open, err = v.Open(after, txn.ScanBatch)
			return err
		})
		if err != nil || len(open) == 0 {
			return err
		}
		if err := wait.Sleep(ctx, resolveGrace); err != nil {
			return err
		}
		for _, ref := range open {
			if err := svc.resolve(ctx, id, ref); err != nil {
				return err
			}
		}
		if len(open) < txn.ScanBatch {
			return nil
		}
		after = open[len(open)-1].ID
	}
}

func (svc *Service) resolve(ctx context.Context, at object.PartitionID, ref namespace.TxRef) error {
	rec, err := svc.record(ctx, at, ref.ID)
	if err != nil || rec == nil {
		return err
	}
	if rec.Debt {
		forgotten, err := svc.isForgotten(ctx, ref)
		if err != nil {
			return err
		}
		if forgotten { // the recovery has lost its Finish, and the decider would refuse it for good
			_, err := svc.Coord.Apply(ctx, at, &namespace.Command{Finish: &namespace.Finish{Tx: ref.ID, Committed: true}})
			return err
		}
	}
	if err := svc.Coord.ResolveTx(ctx, ref, at); err != nil {
		return err
	}
	if rec, err = svc.record(ctx, at, ref.ID); err == nil && rec != nil {
		return object.Errorf(object.KindBusy, "a transaction in partition %d has not finished yet", at)
	}
	return err
}

// record returns a partition's record of a transaction, or nil.
func (svc *Service) record(ctx context.Context, at object.PartitionID, id namespace.TxID) (rec *namespace.Transaction, err error) {
	err = svc.Coord.InView(ctx, at, func(v *namespace.View) (err error) {
		rec, err = v.Tx(id)
		return err
	})
	return rec, err
}

func (svc *Service) isForgotten(ctx context.Context, ref namespace.TxRef) (forgotten bool, err error) {
	err = svc.Coord.InView(ctx, ref.Decider, func(v *namespace.View) (err error) {
		forgotten, err = v.Forgot(ref.ID)
		return err
	})
	return forgotten, err
}
