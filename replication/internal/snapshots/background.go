package snapshots

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// prunePause is the time between two Prune entries of a node, which bounds the rate of freeing.
const prunePause = 10 * time.Millisecond

// bucketSet is some buckets. Bucket 0 stands for all.
type bucketSet map[object.InodeID]bool

func (s bucketSet) has(bucket object.InodeID) bool { return s[0] || s[bucket] }

// worklist has the buckets that a loop has to look at.
type worklist struct {
	mu      sync.Mutex
	buckets bucketSet
	added   wait.Signal
}

func newWorklist() *worklist {
	return &worklist{buckets: bucketSet{}, added: wait.NewSignal()}
}

func (w *worklist) add(bucket object.InodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buckets[bucket] = true
	w.added.Notify()
}

// run calls work whenever buckets were added, and for all of them at each interval, until ctx ends.
func (w *worklist) run(ctx context.Context, interval time.Duration, work func(wanted bucketSet)) {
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
			w.buckets = bucketSet{}
			w.mu.Unlock()
			work(buckets)
		}
	}
}

// Wake starts the background work on a bucket, or with 0 on all. It never blocks.
func (svc *Service) Wake(bucket object.InodeID) {
	svc.toSchedule.add(bucket)
	svc.toSurvey.add(bucket)
	svc.toReconcile.add(bucket)
}

// pendingSnapshot is a creation that has not finished, and when this node first saw it.
type pendingSnapshot struct {
	id    uint64
	since time.Time
}

// ledCatalogs returns the headers of all buckets if this node leads the control group.
func (svc *Service) ledCatalogs(ctx context.Context) (list []namespace.Catalog) {
	err := inLeaderView(ctx, svc.Coord.Partitions()[object.Control], func(v *namespace.View) (err error) {
		list, err = v.Catalogs()
		return err
	})
	svc.Background.LogFailure("reading the catalogs of snapshots", err)
	return list
}

// RunSchedules follows the schedules, expires undo snapshots and aborts abandoned ones, whenever this
// node leads the control group.
func (svc *Service) RunSchedules() {
	ctx, pending := svc.Background.Context(), map[object.InodeID]pendingSnapshot{}
	svc.toSchedule.run(ctx, svc.Interval, func(wanted bucketSet) {
		seen := pending
		pending = map[object.InodeID]pendingSnapshot{}
		catalogs := svc.ledCatalogs(ctx)
		svc.failures.retain(catalogs)
		for _, cat := range catalogs {
			if p := seen[cat.Bucket]; cat.Pending != 0 && p.id != cat.Pending {
				pending[cat.Bucket] = pendingSnapshot{cat.Pending, time.Now()}
			} else if cat.Pending != 0 {
				if pending[cat.Bucket] = p; time.Since(p.since) > svc.Interval {
					svc.abort(cat.Bucket, cat.Pending)
				}
			}
			if wanted.has(cat.Bucket) && cat.Count > 0 {
				svc.Background.LogFailure("expiring undo snapshots", svc.expireUndo(ctx, cat.Bucket))
			}
			if wanted.has(cat.Bucket) && cat.Schedule != (namespace.Schedule{}) {
				svc.recordSchedule(ctx, cat.Bucket, svc.followSchedule(ctx, cat.Bucket))
			}
		}
	})
}

// RunSurveys surveys wide snapshots, whenever this node leads the control group.
func (svc *Service) RunSurveys() {
	ctx := svc.Background.Context()
	svc.toSurvey.run(ctx, svc.Interval, func(wanted bucketSet) {
		for _, cat := range svc.ledCatalogs(ctx) {
			if wanted.has(cat.Bucket) {
				svc.Background.LogFailure("surveying a bucket's snapshots", svc.surveyAll(ctx, cat.Bucket))
			}
		}
	})
}

// RunReconciler makes the cuts in the partitions that this node leads follow the catalog, and frees
// what dropped cuts kept.
func (svc *Service) RunReconciler() {
	ctx := svc.Background.Context()
	svc.toReconcile.run(ctx, svc.Interval, func(wanted bucketSet) {
		svc.Background.LogFailure("dropping deleted snapshots", svc.reconcile(ctx, wanted))
		for _, p := range svc.Coord.Partitions()[coord.FirstData:] {
			svc.Background.LogFailure("freeing the space of deleted snapshots", svc.prune(ctx, p))
		}
	})
}

// bucketCuts has a bucket's cuts, by partition.
type bucketCuts map[object.PartitionID][]namespace.CutInfo

// reconcile reads the cuts before the catalog. A cut was begun in the catalog, so if it is neither pending
// nor listed afterwards, it never will be.
func (svc *Service) reconcile(ctx context.Context, wanted bucketSet) error {
	if wanted[0] {
		wanted = bucketSet{0: true}
	}
	var errs []error
	cutsOf := map[object.InodeID]bucketCuts{}
	for _, p := range svc.Coord.Partitions()[coord.FirstData:] {
		note := func(bucket object.InodeID, cut namespace.CutInfo) {
			if cutsOf[bucket] == nil {
				cutsOf[bucket] = bucketCuts{}
			}
			cutsOf[bucket][p.ID] = append(cutsOf[bucket][p.ID], cut)
		}
		for bucket := range wanted {
			errs = append(errs, inLeaderView(ctx, p, func(v *namespace.View) error { return v.EachCut(bucket, note) }))
		}
	}
	for bucket, cuts := range cutsOf {
		errs = append(errs, svc.reconcileBucket(ctx, bucket, cuts))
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

func (svc *Service) reconcileBucket(ctx context.Context, bucket object.InodeID, cutsIn bucketCuts) error {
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
	if !svc.Cluster.Recounted() {
		return nil // the end of the recount calls Wake
	}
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
