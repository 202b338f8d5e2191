package coord

import (
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What a crash, a lost answer or a client that went away left behind: it is
// ended in batches of tidyBatch, until none is left.

// ScanBatch bounds what is looked at in one view of a partition.
const ScanBatch = 256

// seenTxs is since when this node has seen transactions open, by its own clock: when they
// began is told by the clocks of those who began them.
type seenTxs struct {
	mu    sync.Mutex
	since map[namespace.TxID]time.Time
}

// SweepTransactions settles transactions that this node does not drive and has seen open for some
// time. There is one sweep at a time.
func (co *Coordinator) SweepTransactions(open time.Duration) error {
	co.seen.mu.Lock()
	defer co.seen.mu.Unlock()
	var errs []error
	still := map[namespace.TxID]time.Time{}
	for _, p := range co.Partitions {
		if r := p.Led(); r != nil {
			errs = append(errs, co.sweepPartition(p.ID, r, open, still))
		}
		if co.Background.Context().Err() != nil {
			break
		}
	}
	co.seen.since = still
	return errors.Join(errs...)
}

// sweepPartition sweeps one partition, and notes what stays open in still.
func (co *Coordinator) sweepPartition(id object.PartitionID, r *Replica, open time.Duration, still map[namespace.TxID]time.Time) error {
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
			if co.live.get(ref.ID) != nil {
				continue
			}
			since, known := co.seen.since[ref.ID]
			if !known {
				since = time.Now()
			}
			still[ref.ID] = since
			if time.Since(since) < open {
				continue
			}
			if err := co.sweepOne(ref, id); err != nil && len(errs) < 10 { // a few tell enough
				errs = append(errs, err)
			}
		}
		after = list[len(list)-1].ID
	}
	return errors.Join(errs...)
}

func (co *Coordinator) sweepOne(ref namespace.TxRef, at object.PartitionID) error {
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

// leftovers are staged contents that an entry in doubt may use or make. The
// sweeper gives them up once that entry is in the log or never will be; where it
// was applied there is nothing to give up.
type leftovers struct {
	mu   sync.Mutex
	list map[object.ContentID]leftover
}

type leftover struct {
	part  object.PartitionID
	since time.Time
}

// maxLeftovers bounds the memory; what is beyond waits for the next start.
const maxLeftovers = 1 << 16

func (l *leftovers) add(part object.PartitionID, c object.ContentID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.list == nil {
		l.list = map[object.ContentID]leftover{}
	}
	if len(l.list) < maxLeftovers {
		l.list[c] = leftover{part, time.Now()}
	}
}

// take removes those that are there since before a time.
func (l *leftovers) take(before time.Time) map[object.ContentID]object.PartitionID {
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

func (co *Coordinator) DropDeferredStaging(before time.Time) error {
	var errs []error
	silent := map[object.PartitionID]bool{} // a full wait for one of theirs is enough
	for c, part := range co.leftovers.take(before) {
		if silent[part] || co.Background.Context().Err() != nil {
			co.DeferUnstage(part, c)
			continue
		}
		ctx, cancel := co.Background.Detached()
		_, err := co.Propose(ctx, part, &namespace.Command{Unstage: &namespace.Unstage{Content: c}}) // back on the list if it fails
		cancel()
		silent[part] = object.IsKind(err, object.KindTimeout) || object.IsKind(err, object.KindUnavailable)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// DeferUnstage has the sweeper drop a staged content that an entry of unknown outcome may use.
func (co *Coordinator) DeferUnstage(part object.PartitionID, c object.ContentID) {
	co.leftovers.add(part, c)
}
