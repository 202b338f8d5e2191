package snapshots

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// recallPause is the wait between attempts while a mount commits its queue.
	recallPause = 10 * time.Millisecond
	// maxDrain is the time after which Drain starts no further recall.
	maxDrain = 5 * time.Minute
)

// Recall returns once the mounts have committed the calls that they had queued in a bucket.
func (svc *Service) Recall(ctx context.Context, root object.InodeID) error {
	_, err := svc.recall(ctx, namespace.SnapshotRef{Bucket: root}, false)
	return err
}

// Drain is Recall for a bucket that grants no more claims. A queue moves from one partition to the next,
// and a queued mkdir brings a claim of its own. So Drain repeats the recall until no partition waits.
func (svc *Service) Drain(ctx context.Context, root object.InodeID) error {
	for start, first := time.Now(), true; ; first = false {
		waited, err := svc.recall(ctx, namespace.SnapshotRef{Bucket: root}, false)
		if err != nil || !first && (!waited || time.Since(start) >= maxDrain) {
			return err
		}
	}
}

// recall reports whether some partition has waited for a mount for more than one attempt.
func (svc *Service) recall(ctx context.Context, ref namespace.SnapshotRef, wide bool) (bool, error) {
	var waited atomic.Bool
	err := svc.eachPartition(func(id object.PartitionID) error {
		for {
			// The gate refuses the entry, without a result, for as long as it waits for a mount.
			r, err := svc.changeCut(ctx, id, namespace.CutOp{Snapshot: ref, Wide: wide, Recall: true})
			if r != nil || !object.IsKind(err, object.KindBusy) || wait.Sleep(ctx, recallPause) != nil {
				return err
			}
			waited.Store(true)
		}
	})
	return waited.Load(), err
}
