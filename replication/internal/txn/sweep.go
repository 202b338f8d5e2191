package txn

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file cleans up after crashes, lost responses and clients that went away.

// ScanBatch bounds the records that a background scan reads in one view.
const ScanBatch = 256

// openTxAges records when this node first saw each open transaction. The transactions' own start
// times come from other nodes' clocks, and so cannot be used.
type openTxAges struct {
	mu    wait.Mutex
	since map[namespace.TxID]time.Time
}

// SweepTransactions resolves the transactions in partitions that this node leads, if it has seen
// them open for minAge and is not running them itself. Calls are serialized.
func (co *Coordinator) SweepTransactions(ctx context.Context, minAge time.Duration) error {
	co.txAges.mu.Lock()
	defer co.txAges.mu.Unlock()
	stillOpen := map[namespace.TxID]time.Time{}
	defer func() { co.txAges.since = stillOpen }()
	return co.EachLed(object.Control, func(ctx context.Context, p *Partition, r *Replica) error {
		return co.sweepPartition(ctx, p.ID, r, minAge, stillOpen)
	})(ctx)
}

// sweepPartition sweeps one partition, and adds the open transactions that it finds to stillOpen.
func (co *Coordinator) sweepPartition(
	ctx context.Context, id object.PartitionID, r *Replica, minAge time.Duration, stillOpen map[namespace.TxID]time.Time,
) error {
	var errs []error
	for after := (namespace.TxID{}); ctx.Err() == nil; {
		v, err := r.Machine.Local()
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		list, err := v.Open(after, ScanBatch)
		v.Close()
		if err != nil || len(list) == 0 {
			return errors.Join(append(errs, err)...)
		}
		for _, ref := range list {
			if co.active.get(ref.ID) != nil {
				continue
			}
			since, known := co.txAges.since[ref.ID]
			if !known {
				since = time.Now()
			}
			stillOpen[ref.ID] = since
			if time.Since(since) < minAge {
				continue
			}
			if err := co.resolveIfOpen(ref, id); err == nil {
				progress.Note(ctx)
			} else if len(errs) < 10 { // ten errors are enough
				errs = append(errs, err)
			}
		}
		after = list[len(list)-1].ID
	}
	return errors.Join(errs...)
}

func (co *Coordinator) resolveIfOpen(ref namespace.TxRef, at object.PartitionID) error {
	ctx, cancel := co.Background.Detached()
	defer cancel()
	if rec, err := co.txRecord(ctx, ref.ID, at); err != nil || rec == nil {
		return err
	}
	simhook.Reach(simhook.TransactionSwept)
	return co.ResolveTx(ctx, ref, at)
}
