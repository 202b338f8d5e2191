package snapshots

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// prunePause is the time between two Prune entries of a node, which bounds the rate of freeing.
const prunePause = 10 * time.Millisecond

// worklist is the set of buckets that a loop has to look at. Bucket 0 stands for all.
type worklist struct {
	mu      sync.Mutex
	buckets map[object.InodeID]bool
	added   wait.Signal
}

func newWorklist() *worklist {
	return &worklist{buckets: map[object.InodeID]bool{}, added: wait.NewSignal()}
}

func (w *worklist) add(bucket object.InodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buckets[bucket] = true
	w.added.Notify()
}

// run calls work whenever buckets were added, and for all of them at each interval, until ctx ends.
func (w *worklist) run(ctx context.Context, interval time.Duration, work func(wanted func(object.InodeID) bool)) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			w.add(0)
		case <-w.added:
			w.mu.Lock()
			buckets := w.buckets
			w.buckets = map[object.InodeID]bool{}
			w.mu.Unlock()
			work(func(bucket object.InodeID) bool { return buckets[0] || buckets[bucket] })
		}
	}
}

// Wake starts the background work on a bucket, or with 0 on all. It never blocks.
func (svc *Service) Wake(bucket object.InodeID) {
	svc.toTend.add(bucket)
	svc.toReconcile.add(bucket)
}

// pendingSnapshot is a creation that has not finished, and when this node first saw it.
type pendingSnapshot struct {
	id    uint64
	since time.Time
}

// RunCatalogs follows the schedules, surveys wide snapshots and aborts abandoned ones, whenever this
// node leads the control group.
func (svc *Service) RunCatalogs() {
	ctx, pending := svc.Background.Context(), map[object.InodeID]pendingSnapshot{}
	svc.toTend.run(ctx, svc.Interval, func(wanted func(object.InodeID) bool) {
		r := svc.Coord.Partitions[object.Control].LeaderReplica()
		if r == nil {
			clear(pending)
			return
		}
		var catalogs []namespace.Catalog
		svc.Background.LogFailure("reading the catalogs of snapshots", coord.InLocalView(ctx, r, func(v *namespace.View) (err error) {
			catalogs, err = v.Catalogs()
			return err
		}))
		seen := pending
		pending = map[object.InodeID]pendingSnapshot{}
		for _, cat := range catalogs {
			if p := seen[cat.Bucket]; cat.Pending != 0 && p.id != cat.Pending {
				pending[cat.Bucket] = pendingSnapshot{cat.Pending, time.Now()}
			} else if cat.Pending != 0 {
				if pending[cat.Bucket] = p; time.Since(p.since) > max(svc.Interval, pendingGrace) {
					svc.abort(cat.Bucket, cat.Pending)
				}
			}
			if wanted(cat.Bucket) {
				svc.Background.LogFailure("maintaining a bucket's snapshots", svc.tend(ctx, cat.Bucket))
			}
		}
	})
}

func (svc *Service) tend(ctx context.Context, root object.InodeID) error {
	list, cat, err := svc.records(ctx, root)
	if err != nil {
		return err
	}
	errs := []error{svc.followSchedule(ctx, cat, list)}
	if list, _, err = svc.records(ctx, root); err != nil {
		return err
	}
	// The newest goes first, because it can be the base of the next.
	for _, rec := range slices.Backward(list) {
		if rec.Wide {
			errs = append(errs, svc.survey(ctx, root, rec))
		}
	}
	return errors.Join(errs...)
}

// RunReconciler makes the cuts in the partitions that this node leads follow the catalog, and frees
// what dropped cuts kept.
func (svc *Service) RunReconciler() {
	ctx := svc.Background.Context()
	svc.toReconcile.run(ctx, svc.Interval, func(wanted func(object.InodeID) bool) {
		svc.Background.LogFailure("dropping deleted snapshots", svc.reconcile(ctx, wanted))
		for _, p := range svc.Coord.Partitions[coord.FirstData:] {
			svc.Background.LogFailure("freeing the space of deleted snapshots", svc.prune(ctx, p))
		}
	})
}

func (svc *Service) reconcile(ctx context.Context, wanted func(object.InodeID) bool) error {
	var errs []error
	partitionsOf := map[object.InodeID][]*coord.Partition{}
	for _, p := range svc.Coord.Partitions[coord.FirstData:] {
		errs = append(errs, inLeaderView(ctx, p, func(v *namespace.View) error {
			buckets, err := v.CoveredBuckets()
			for _, bucket := range buckets {
				partitionsOf[bucket] = append(partitionsOf[bucket], p)
			}
			return err
		}))
	}
	for bucket, partitions := range partitionsOf {
		if wanted(bucket) {
			errs = append(errs, svc.reconcileBucket(ctx, bucket, partitions))
		}
	}
	return errors.Join(errs...)
}

// inLeaderView calls read with the local replica's state if it leads the partition.
func inLeaderView(ctx context.Context, p *coord.Partition, read func(*namespace.View) error) error {
	if r := p.LeaderReplica(); r != nil {
		return coord.InLocalView(ctx, r, read)
	}
	return nil
}

// reconcileBucket reads the cuts before the catalog. A cut was begun in the catalog, so if it is
// neither pending nor listed afterwards, it never will be.
func (svc *Service) reconcileBucket(ctx context.Context, bucket object.InodeID, partitions []*coord.Partition) error {
	cutsIn := make([][]namespace.CutInfo, len(svc.Coord.Partitions))
	for _, p := range partitions {
		err := inLeaderView(ctx, p, func(v *namespace.View) (err error) {
			if cutsIn[p.ID], err = v.Cuts(bucket); err != nil {
				return err
			}
			frozen, err := v.Frozen(bucket)
			if frozen.Index != 0 {
				cutsIn[p.ID] = append(cutsIn[p.ID], namespace.CutInfo{ID: frozen.Snapshot.ID})
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	list, cat, err := svc.records(ctx, bucket)
	if err != nil {
		return err
	}
	isWide := map[uint64]bool{cat.Pending: true}
	for _, rec := range list {
		isWide[rec.ID] = rec.Wide
	}
	return svc.eachPartition(func(id object.PartitionID) error {
		for _, cut := range cutsIn[id] {
			wide, exists := isWide[cut.ID]
			op := namespace.CutOp{Snapshot: namespace.SnapshotRef{Bucket: bucket, ID: cut.ID}, Drop: !exists, Narrow: exists && cut.Wide && !wide}
			if !op.Drop && !op.Narrow {
				continue
			}
			if _, err := svc.changeCut(ctx, id, op); err != nil {
				return err
			}
		}
		return nil
	})
}

// pruneTurn is how long one partition is pruned before the node looks for other work.
const pruneTurn = time.Second

func (svc *Service) prune(ctx context.Context, p *coord.Partition) error {
	for start := time.Now(); time.Since(start) < pruneTurn; {
		var dropped []namespace.SnapshotRef
		err := inLeaderView(ctx, p, func(v *namespace.View) (err error) {
			dropped, err = v.DroppedCuts(1)
			return err
		})
		if err != nil || len(dropped) == 0 {
			return err
		}
		r, err := svc.changeCut(ctx, p.ID, namespace.CutOp{Snapshot: dropped[0], Prune: true})
		if err != nil || !r.Done && !svc.Background.Sleep(prunePause) {
			return err
		}
	}
	svc.toReconcile.added.Notify()
	return nil
}
