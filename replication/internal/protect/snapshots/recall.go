package snapshots

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// recallPause is the wait between attempts while a mount commits its queue.
	recallPause = 10 * time.Millisecond
	// maxDrain bounds the wait for mounts, and briefDrain that of a request which must not take long.
	maxDrain, briefDrain = 5 * time.Minute, 10 * time.Second
)

// Recall returns once the mounts have committed the calls that they had queued in a bucket.
func (svc *Service) Recall(ctx context.Context, root object.InodeID) error {
	return svc.recall(ctx, namespace.SnapshotRef{Bucket: root}, false)
}

// RecallBriefly is Recall for a change of the bucket's settings, which no mount may hold up for long.
func (svc *Service) RecallBriefly(ctx context.Context, root object.InodeID) error {
	_, err := svc.recallUntil(ctx, namespace.CutOp{Snapshot: namespace.SnapshotRef{Bucket: root}}, time.Now().Add(briefDrain))
	return err
}

// Drain is Recall for a bucket that grants no more claims. A queue moves from one partition to the next,
// and a queued mkdir brings a claim of its own. So Drain repeats the recall until no partition waits.
func (svc *Service) Drain(ctx context.Context, root object.InodeID) error {
	for end, first := time.Now().Add(maxDrain), true; ; first = false {
		waited, err := svc.recallUntil(ctx, namespace.CutOp{Snapshot: namespace.SnapshotRef{Bucket: root}}, end)
		if err != nil || !first && !waited {
			return err
		}
	}
}

func (svc *Service) recall(ctx context.Context, ref namespace.SnapshotRef, wide bool) error {
	_, err := svc.recallUntil(ctx, namespace.CutOp{Snapshot: ref, Wide: wide}, time.Now().Add(maxDrain))
	return err
}

// recallUntil gives the mounts up at end. It reports whether some partition had to be asked again. For a
// snapshot it then asks all of them again, which keeps the bucket quiesced.
func (svc *Service) recallUntil(ctx context.Context, op namespace.CutOp, end time.Time) (waited bool, _ error) {
	op.Recall = true
	last := svc.Coord.LastAnnounced()
	for done := make([]bool, last+1); ; waited = true {
		err := eachUpTo(last, func(id object.PartitionID) error {
			if done[id] && !op.Quiesces() {
				return nil
			}
			// The gate refuses the entry, without a result, for as long as it waits for a mount.
			r, err := svc.changeCut(ctx, id, op)
			if done[id] = r != nil || !object.IsKind(err, object.KindBusy) || wait.Sleep(ctx, recallPause) != nil; done[id] {
				return err
			}
			return nil
		})
		if err != nil || !slices.Contains(done[txn.FirstData:], false) || time.Now().After(end) {
			return waited, err
		}
	}
}

// endRecall lets the mounts queue calls again after an attempt has failed. A thaw that names no freeze
// changes nothing else.
func (svc *Service) endRecall(ref namespace.SnapshotRef) {
	svc.Background.Go(func() {
		ctx := svc.Background.Context()
		_ = svc.eachPartition(func(id object.PartitionID) error { // otherwise the leader ends it after a while
			_, err := svc.changeCut(ctx, id, namespace.CutOp{Snapshot: ref, Thaw: &namespace.Thaw{}})
			return err
		})
	})
}
