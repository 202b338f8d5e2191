package snapshots

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// prunePause is the time between two Prune entries of a busy node, which bounds the rate of freeing.
const prunePause = 10 * time.Millisecond

// bucketSet is some buckets. Bucket 0 stands for all.
type bucketSet map[object.InodeID]bool

func (s bucketSet) has(bucket object.InodeID) bool { return s[0] || s[bucket] }

// worklist has the buckets that a task has to look at.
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

// task returns a task that calls work whenever buckets were added, and for all of them at each interval.
func (w *worklist) task(interval time.Duration, work func(context.Context, bucketSet) error) jobs.Task {
	allDue, failed := time.Now().Add(interval), false
	return jobs.Task{First: interval, Every: interval, Wake: w.added, OnSuspend: func() { allDue = time.Time{}; w.take() },
		Step: func(ctx context.Context) (time.Duration, error) {
			wanted := w.take()
			if !time.Now().Before(allDue) || jobs.Requested(ctx) {
				wanted[0], allDue, failed = true, time.Now().Add(interval), false
			}
			err := work(ctx, wanted)
			if failed = failed || err != nil; failed { // only the work on all buckets tries again
				err = cmp.Or(err, jobs.ErrSkipped)
			}
			return max(time.Until(allDue), jobs.Now), err
		}}
}

func (w *worklist) take() (buckets bucketSet) {
	w.mu.Lock()
	defer w.mu.Unlock()
	buckets, w.buckets = w.buckets, bucketSet{}
	return buckets
}

// Wake starts the background work on a bucket, or with 0 on all. It never blocks.
func (svc *Service) Wake(bucket object.InodeID) {
	svc.toSchedule.add(bucket)
	svc.toSurvey.add(bucket)
	svc.toReconcile.add(bucket)
}

// catalogs returns the headers of all buckets from the local replica.
func (svc *Service) catalogs() ([]namespace.Catalog, error) {
	return txn.ReadLocal(svc.Coord.Partitions()[object.Control].Local(), (*namespace.View).Catalogs)
}

// catalogsUnderTerms is catalogs with the schedules that are in force.
func (svc *Service) catalogsUnderTerms() ([]namespace.Catalog, error) {
	return txn.ReadLocal(svc.Coord.Partitions()[object.Control].Local(), func(v *namespace.View) ([]namespace.Catalog, error) {
		list, listErr := v.Catalogs()
		terms, err := v.Terms()
		for i := 0; i < len(list) && err == nil && terms != (namespace.Terms{}); i++ {
			var m namespace.Mirror
			if m, err = v.Mirror(list[i].Bucket); m.HasTerms() {
				list[i].Schedule = terms.ScheduleOf(&m, list[i].Schedule)
			}
		}
		return list, cmp.Or(listErr, err)
	})
}

// AbortTask aborts the snapshots whose creation has not finished within the interval.
func (svc *Service) AbortTask() jobs.Task {
	var seen map[namespace.SnapshotRef]time.Time
	return jobs.Task{Every: svc.Interval / 4, Leads: svc.Coord.LeadsControl, OnSuspend: func() { seen = nil }, Run: func(ctx context.Context) error {
		catalogs, err := svc.catalogs()
		pending := map[namespace.SnapshotRef]time.Time{}
		for _, cat := range catalogs {
			if ref := (namespace.SnapshotRef{Bucket: cat.Bucket, ID: cat.Pending}); ref.ID != 0 {
				if pending[ref] = cmp.Or(seen[ref], time.Now()); time.Since(pending[ref]) > svc.Interval {
					err = cmp.Or(err, svc.abort(ref.Bucket, ref.ID))
					progress.Note(ctx)
				}
			}
		}
		seen = pending
		return err
	}}
}

// eachCatalog returns a task of the control leader that works on the buckets of a worklist.
func (svc *Service) eachCatalog(w *worklist, work func(context.Context, namespace.Catalog) error) jobs.Task {
	t := w.task(svc.Interval, func(ctx context.Context, wanted bucketSet) error {
		catalogs, err := svc.catalogsUnderTerms()
		svc.failures.retain(catalogs)
		for _, cat := range catalogs {
			if wanted.has(cat.Bucket) && ctx.Err() == nil {
				err = cmp.Or(err, work(ctx, cat))
			}
		}
		return err
	})
	t.Leads = svc.Coord.LeadsControl
	return t
}

// ScheduleTask follows the schedules, and expires undo snapshots and those of backups.
func (svc *Service) ScheduleTask() jobs.Task {
	t := svc.eachCatalog(svc.toSchedule, func(ctx context.Context, cat namespace.Catalog) (err error) {
		if cat.Count > 0 {
			err = cmp.Or(svc.expireUndo(ctx, cat.Bucket), svc.expireBackups(ctx, cat.Bucket))
		}
		if cat.Schedule != (namespace.Schedule{}) {
			failed := svc.followSchedule(ctx, cat.Bucket)
			svc.recordSchedule(ctx, cat.Bucket, failed)
			err = cmp.Or(failed, err)
		}
		return err
	})
	suspend := t.OnSuspend
	t.OnSuspend = func() { suspend(); svc.failures.retain(nil) }
	t.Backlog = func() int64 { return int64(len(svc.FailingSchedules())) }
	return t
}

// CutTasks survey wide snapshots, and make the cuts in the partitions that this node leads follow the
// catalog.
func (svc *Service) CutTasks() []jobs.Task {
	return []jobs.Task{
		svc.eachCatalog(svc.toSurvey, func(ctx context.Context, cat namespace.Catalog) error { return svc.surveyAll(ctx, cat.Bucket) }),
		svc.toReconcile.task(svc.Interval, svc.reconcile),
	}
}

// PruneTask frees what dropped cuts kept.
func (svc *Service) PruneTask() jobs.Task {
	return jobs.Task{First: svc.Interval, Every: svc.Interval, Wake: svc.toPrune, Blocked: svc.Cluster.WhyNotRecounted,
		Backlog: txn.Backlog(svc.Coord, func(v *namespace.View) ([]namespace.SnapshotRef, error) { return v.DroppedCuts(txn.MaxCounted) }),
		Run:     svc.Coord.EachLed(txn.FirstData, svc.prune)}
}

// bucketCuts has a bucket's cuts, by partition.
type bucketCuts map[object.PartitionID][]namespace.CutInfo

// reconcile reads the cuts before the catalog. A cut was begun in the catalog, so if it is neither pending
// nor listed afterwards, it never will be.
func (svc *Service) reconcile(ctx context.Context, wanted bucketSet) error {
	defer svc.toPrune.Notify()
	if wanted[0] {
		wanted = bucketSet{0: true}
	}
	var errs []error
	cutsOf := map[object.InodeID]bucketCuts{}
	for p, r := range svc.Coord.Led(txn.FirstData) {
		note := func(bucket object.InodeID, cut namespace.CutInfo) {
			if cutsOf[bucket] == nil {
				cutsOf[bucket] = bucketCuts{}
			}
			cutsOf[bucket][p.ID] = append(cutsOf[bucket][p.ID], cut)
		}
		for bucket := range wanted {
			errs = append(errs, txn.InLocalView(ctx, r, func(v *namespace.View) error { return v.EachCut(bucket, note) }))
		}
	}
	for bucket, cuts := range cutsOf {
		errs = append(errs, svc.reconcileBucket(ctx, bucket, cuts))
	}
	return errors.Join(errs...)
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

// pruneTurn is how long one partition is pruned before the others get their turn.
const pruneTurn = time.Second

func (svc *Service) prune(ctx context.Context, p *txn.Partition, _ *txn.Replica) error {
	for start := time.Now(); time.Since(start) < pruneTurn; {
		dropped, err := txn.ReadLocal(p.LeaderReplica(), func(v *namespace.View) ([]namespace.SnapshotRef, error) { return v.DroppedCuts(1) })
		if err != nil || len(dropped) == 0 {
			return err
		}
		r, err := svc.changeCut(ctx, p.ID, namespace.CutOp{Snapshot: dropped[0], Prune: true})
		if err != nil || !r.Done && jobs.Yield(ctx, prunePause) != nil {
			return err
		}
	}
	svc.toPrune.Notify()
	return nil
}
