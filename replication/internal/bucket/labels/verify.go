package labels

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// pollInterval is how often the control leader looks for marks.
	pollInterval = 500 * time.Millisecond
	// firstBucketWait bounds how long the first bucket's creation waits for the marks to go.
	firstBucketWait = 5 * time.Second
	// abandonedAfter is how long a directory rename may run before it is presumed dead.
	abandonedAfter = 10 * time.Second
	// maxPartitions bounds the partitions that get one entry, or are relabeled, at a time.
	maxPartitions, maxRelabeling = 32, 4
	secretBytes                  = 32
)

// Task verifies labels whenever buckets are marked.
func (svc *Service) Task() jobs.Task {
	return jobs.Task{First: pollInterval, Every: pollInterval, Leads: svc.Coord.LeadsControl, Run: func(ctx context.Context) error {
		if marks := svc.LocalMarks(); !marks.Any() {
			return nil
		}
		return svc.Verify(ctx, svc.Coord.LeadsControl)
	}}
}

// PrepareFirstBucket verifies a cluster without buckets, so that its first one is never marked. It
// leaves failures to the Task.
func (svc *Service) PrepareFirstBucket(ctx context.Context) {
	if marks := svc.LocalMarks(); marks.Started && !marks.All {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstBucketWait)
	defer cancel()
	empty := true
	err := svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		return v.ReadDir(object.RootInode, "", false, false, func(string, object.DirEntry, *namespace.TxRef) bool {
			empty = false
			return false
		})
	})
	if err == nil && empty {
		err = svc.Verify(ctx, func() bool { return true })
	}
	svc.Background.LogFailure("verifying the bucket labels of an empty cluster", err)
}

// Verify corrects all labels and then removes the marks, as long as proceed reports true. Any node
// may run it, also beside another.
func (svc *Service) Verify(ctx context.Context, proceed func() bool) error {
	if err := svc.lock(ctx); err != nil {
		return err
	}
	defer svc.verifying.Unlock()
	if marks, err := svc.marksOf(ctx, object.Control); err != nil || !marks.Any() {
		return err
	}
	if err := svc.start(ctx); err != nil {
		return err
	}
	epoch, done, err := svc.drainAll(ctx, proceed)
	if !done {
		return err
	}
	return svc.unmark(ctx, epoch)
}

// QueueAll queues every name for verification, whether its bucket is marked or not. Drain must follow.
func (svc *Service) QueueAll(ctx context.Context) error {
	return svc.inPartitions(ctx, maxPartitions, func(ctx context.Context, id object.PartitionID) error {
		return svc.apply(ctx, id, namespace.LabelOp{Enqueue: []object.InodeID{namespace.AllEntries}})
	})
}

// Drain works on the queues as long as proceed reports true, and reports whether they are done.
func (svc *Service) Drain(ctx context.Context, proceed func() bool) (done bool, err error) {
	if err := svc.lock(ctx); err != nil {
		return false, err
	}
	defer svc.verifying.Unlock()
	_, done, err = svc.drainAll(ctx, proceed)
	return done, err
}

// drainAll works on the queues until isDone, whose results it returns, or until proceed reports false.
func (svc *Service) drainAll(ctx context.Context, proceed func() bool) (epoch uint64, done bool, _ error) {
	for attempt := 0; proceed(); attempt++ {
		err := svc.inPartitions(ctx, maxRelabeling, func(ctx context.Context, id object.PartitionID) error {
			return svc.drain(ctx, id, proceed)
		})
		if err == nil {
			epoch, done, err = svc.isDone(ctx)
		}
		if err == nil && !done {
			err = background.Backoff(ctx, attempt)
		}
		if err != nil || done {
			return epoch, done, err
		}
	}
	return 0, false, nil
}

// lock locks verifying, unless ctx ends first.
func (svc *Service) lock(ctx context.Context) error {
	for attempt := 0; !svc.verifying.TryLock(); attempt++ {
		if err := background.Backoff(ctx, attempt); err != nil {
			return err
		}
	}
	return nil
}

// inPartitions calls fn for each data partition, so many at a time.
func (svc *Service) inPartitions(ctx context.Context, parallel int, fn func(context.Context, object.PartitionID) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for id := range svc.Coord.PartitionIDs(txn.FirstData) {
		g.Go(func() error { return fn(ctx, id) })
	}
	return g.Wait()
}

func (svc *Service) apply(ctx context.Context, id object.PartitionID, op namespace.LabelOp) error {
	_, err := svc.Coord.Apply(ctx, id, &namespace.Command{Labels: &op})
	return err
}

// start makes every partition keep labels.
func (svc *Service) start(ctx context.Context) error {
	startOne := func(ctx context.Context, id object.PartitionID) error {
		if marks, err := svc.marksOf(ctx, id); err != nil || marks.Started {
			return err
		}
		op := &namespace.StartLabels{}
		if id == object.Control {
			op.Secret = make([]byte, secretBytes)
			rand.Read(op.Secret) // never fails
		}
		return svc.apply(ctx, id, namespace.LabelOp{Start: op})
	}
	if err := startOne(ctx, object.Control); err != nil {
		return err
	}
	return svc.inPartitions(ctx, maxPartitions, startOne)
}

// isDone reports whether all labels were right at the end of a rename epoch, which it returns.
func (svc *Service) isDone(ctx context.Context) (epoch uint64, done bool, err error) {
	before, empty, err := svc.lastQueued(ctx)
	if err != nil || !empty {
		return 0, false, err
	}
	if epoch, err = svc.awaitRename(ctx); err != nil {
		return 0, false, err
	}
	after, _, err := svc.lastQueued(ctx)
	return epoch, err == nil && slices.Equal(before, after), err
}

// awaitRename waits until the latest directory rename has ended, and returns its epoch.
func (svc *Service) awaitRename(ctx context.Context) (uint64, error) {
	var first, rec namespace.DirRename
	for attempt, began := 0, time.Now(); ; attempt++ {
		err := svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
			rec, err = v.Rename()
			return err
		})
		if attempt == 0 {
			first = rec
		}
		if err != nil || !rec.Active || rec.Nonce != first.Nonce {
			return first.Epoch, err
		}
		if time.Since(began) > abandonedAfter {
			err = svc.ResolveRename(ctx, &rec)
		}
		if err == nil {
			err = background.Backoff(ctx, attempt)
		}
		if err != nil {
			return 0, err
		}
	}
}

// lastQueued returns each partition's Marks.Queued, and whether each queue was empty.
func (svc *Service) lastQueued(ctx context.Context) (indexes []uint64, empty bool, err error) {
	indexes = make([]uint64, object.MaxPartitions) // some may be added meanwhile
	waiting := make([]bool, len(indexes))
	err = svc.inPartitions(ctx, maxPartitions, func(ctx context.Context, id object.PartitionID) error {
		return svc.Coord.InView(ctx, id, func(v *namespace.View) error {
			marks, err := v.Marks()
			if err != nil {
				return err
			}
			first, err := v.Relabelings(1)
			indexes[id], waiting[id] = marks.Queued, len(first) > 0
			return err
		})
	})
	return indexes, !slices.Contains(waiting, true), err
}

// unmark removes the marks up to a rename epoch. The control group goes last, so that a successor
// completes the work.
func (svc *Service) unmark(ctx context.Context, epoch uint64) error {
	op := namespace.LabelOp{Unmark: &epoch}
	err := svc.inPartitions(ctx, maxPartitions, svc.awaitTransactions)
	if err == nil {
		err = svc.inPartitions(ctx, maxPartitions, func(ctx context.Context, id object.PartitionID) error { return svc.apply(ctx, id, op) })
	}
	if err != nil {
		return err
	}
	return svc.apply(ctx, object.Control, op)
}

// awaitTransactions waits for the transactions that are open in a partition. One of them may be
// taking the last link from a file that was never relabeled.
func (svc *Service) awaitTransactions(ctx context.Context, id object.PartitionID) error {
	var open []namespace.TxRef
	err := svc.Coord.InView(ctx, id, func(v *namespace.View) error {
		open = nil
		for after := (namespace.TxID{}); ; after = open[len(open)-1].ID {
			page, err := v.Open(after, txn.ScanBatch)
			if open = append(open, page...); err != nil || len(page) < txn.ScanBatch {
				return err
			}
		}
	})
	for attempt := 0; err == nil && len(open) > 0; {
		var rec *namespace.Transaction
		err = svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			rec, err = v.Tx(open[0].ID)
			return err
		})
		if rec == nil {
			open = open[1:]
		} else {
			attempt++
			err = background.Backoff(ctx, attempt) // the sweeper ends an abandoned one
		}
	}
	return err
}
