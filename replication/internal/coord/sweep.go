package coord

import (
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file cleans up after crashes, lost responses and clients that went away.

// ScanBatch bounds the records that a background scan reads in one view.
const ScanBatch = 256

// openTxAges records when this node first saw each open transaction. The transactions' own start
// times come from other nodes' clocks, and so cannot be used.
type openTxAges struct {
	mu    sync.Mutex
	since map[namespace.TxID]time.Time
}

// SweepTransactions resolves the transactions in partitions that this node leads, if it has seen
// them open for minAge and is not running them itself. Calls are serialized.
func (co *Coordinator) SweepTransactions(minAge time.Duration) error {
	co.txAges.mu.Lock()
	defer co.txAges.mu.Unlock()
	var errs []error
	stillOpen := map[namespace.TxID]time.Time{}
	for _, p := range co.Partitions {
		if r := p.Led(); r != nil {
			errs = append(errs, co.sweepPartition(p.ID, r, minAge, stillOpen))
		}
		if co.Background.Context().Err() != nil {
			break
		}
	}
	co.txAges.since = stillOpen
	return errors.Join(errs...)
}

// sweepPartition sweeps one partition, and adds the open transactions that it finds to stillOpen.
func (co *Coordinator) sweepPartition(id object.PartitionID, r *Replica, minAge time.Duration, stillOpen map[namespace.TxID]time.Time) error {
	var errs []error
	for after := (namespace.TxID{}); co.Background.Context().Err() == nil; {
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
			if err := co.resolveIfOpen(ref, id); err != nil && len(errs) < 10 { // ten errors are enough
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
	var rec *namespace.Transaction
	err := co.InView(ctx, at, func(v *namespace.View) (err error) {
		rec, err = v.Tx(ref.ID)
		return err
	})
	if err != nil || rec == nil {
		return err
	}
	return co.ResolveTx(ctx, ref, at)
}

// deferredUnstages lists staged contents that an indeterminate entry may use or create. The sweeper
// unstages them once that entry is in the log or never will be. If it was applied, unstaging does
// nothing.
type deferredUnstages struct {
	mu   sync.Mutex
	list map[object.ContentID]deferredUnstage
}

type deferredUnstage struct {
	part  object.PartitionID
	since time.Time
}

// maxDeferredUnstages bounds memory. Contents beyond it are reclaimed after the next restart.
const maxDeferredUnstages = 1 << 16

func (l *deferredUnstages) add(part object.PartitionID, c object.ContentID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.list == nil {
		l.list = map[object.ContentID]deferredUnstage{}
	}
	if len(l.list) < maxDeferredUnstages {
		l.list[c] = deferredUnstage{part, time.Now()}
	}
}

// take removes and returns the contents that were added no later than before.
func (l *deferredUnstages) take(before time.Time) map[object.ContentID]object.PartitionID {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[object.ContentID]object.PartitionID{}
	for c, o := range l.list {
		if !o.since.After(before) {
			out[c] = o.part
			delete(l.list, c)
		}
	}
	return out
}

// DropDeferredStaging unstages the contents that were passed to DeferUnstage no later than before.
// Those that fail stay on the list.
func (co *Coordinator) DropDeferredStaging(before time.Time) error {
	var errs []error
	unresponsive := map[object.PartitionID]bool{} // wait for each partition's timeout only once
	for c, part := range co.unstages.take(before) {
		if unresponsive[part] || co.Background.Context().Err() != nil {
			co.DeferUnstage(part, c)
			continue
		}
		ctx, cancel := co.Background.Detached()
		// Propose puts the content back on the list if it fails.
		_, err := co.Propose(ctx, part, &namespace.Command{Unstage: &namespace.Unstage{Content: c}})
		cancel()
		unresponsive[part] = object.IsKind(err, object.KindTimeout) || object.IsKind(err, object.KindUnavailable)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// DeferUnstage leaves a staged content to the sweeper, because an indeterminate entry may use it.
func (co *Coordinator) DeferUnstage(part object.PartitionID, c object.ContentID) {
	co.unstages.add(part, c)
}
