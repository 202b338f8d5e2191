package snapshots

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// scheduleFailures is what the control leader knows of schedules whose latest attempt failed.
type scheduleFailures struct {
	mu       sync.Mutex
	byBucket map[object.InodeID]types.ScheduleFailure
}

// recordSchedule notes the outcome of an attempt to follow a bucket's schedule.
func (svc *Service) recordSchedule(ctx context.Context, root object.InodeID, failed error) {
	var bucket string
	if failed != nil {
		bucket, _ = svc.Paths.BucketAt(ctx, root) // without it, the root's ID has to do
	}
	f := &svc.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	if failed == nil {
		delete(f.byBucket, root)
		return
	}
	f.byBucket[root] = types.ScheduleFailure{Bucket: cmp.Or(bucket, f.byBucket[root].Bucket, root.String()),
		Since: cmp.Or(f.byBucket[root].Since, svc.Cluster.Now()), Error: failed.Error()}
}

// retain forgets the buckets that have no schedule in these catalogs.
func (f *scheduleFailures) retain(catalogs []namespace.Catalog) {
	scheduled := map[object.InodeID]bool{}
	for _, cat := range catalogs {
		scheduled[cat.Bucket] = cat.Schedule != namespace.Schedule{}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byBucket, func(root object.InodeID, _ types.ScheduleFailure) bool { return !scheduled[root] })
}

// FailingSchedules returns the schedules that are failing, by bucket name, if this node leads the
// control group.
func (svc *Service) FailingSchedules() []types.ScheduleFailure {
	if !svc.Coord.LeadsControl() {
		return nil
	}
	svc.failures.mu.Lock()
	defer svc.failures.mu.Unlock()
	return slices.SortedFunc(maps.Values(svc.failures.byBucket), func(a, b types.ScheduleFailure) int { return cmp.Compare(a.Bucket, b.Bucket) })
}

// ScheduleFailure asks the control leader why a bucket lacks the snapshot that is due. It returns nil
// if none is due, or no attempt has failed.
func (svc *Service) ScheduleFailure(ctx context.Context, bucket string) (*types.ScheduleFailure, error) {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return nil, err
	}
	list, cat, err := svc.scheduled(ctx, root)
	control := svc.Coord.Partitions()[object.Control].Local()
	if err != nil || control == nil || !isDue(cat.Schedule, list, svc.Cluster.Clock.Read().Best) {
		return nil, err
	}
	leader, _ := control.Group.Leader()
	info, _ := svc.Peers.InfoOf(ctx, leader) // if it has just failed, its successor has made no attempt yet
	if i := slices.IndexFunc(info.FailingSchedules, func(f types.ScheduleFailure) bool { return f.Bucket == bucket }); i >= 0 {
		return &info.FailingSchedules[i], nil
	}
	return nil, nil
}
