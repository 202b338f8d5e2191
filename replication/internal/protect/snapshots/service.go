// Package snapshots creates, reads, compares, restores and deletes snapshots of buckets. DESIGN.md
// has the protocol; package namespace preserves the records.
package snapshots

import (
	"context"
	"regexp"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/objects"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Cursors    *cursors.Store
	Coord      *txn.Coordinator
	Peers      *peers.Tracker
	Content    *content.Store
	Paths      *paths.Resolver
	Objects    *objects.Service
	Buckets    *buckets.Service
	Quota      *quota.Enforcer
	Encryption *encryption.Policy

	// Interval is how often the background work looks for what no event has announced.
	Interval time.Duration
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	dirs  cache.LRU[dirKey, resolvedDir]
	diffs cache.LRU[diffKey, *sharedComparison]

	toSchedule, toSurvey, toReconcile *worklist
	toPrune                           wait.Signal
	failures                          scheduleFailures
}

// New returns a service. Its owner runs its tasks.
func New(d Deps) *Service {
	return &Service{Deps: d, dirs: cache.NewLRU[dirKey, resolvedDir](4096), diffs: cache.NewLRU[diffKey, *sharedComparison](cachedDiffs),
		toSchedule: newWorklist(), toSurvey: newWorklist(), toReconcile: newWorklist(), toPrune: wait.NewSignal(),
		failures: scheduleFailures{byBucket: map[object.InodeID]types.ScheduleFailure{}}}
}

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)

func checkName(name string) error {
	if !validName.MatchString(name) {
		return object.Errorf(object.KindInvalid,
			"%q is not a snapshot name: use 1 to 128 of A-Z, a-z, 0-9, \".\", \"_\" and \"-\", beginning with a letter or digit", name)
	}
	return nil
}

func describe(bucket string, root object.InodeID, rec namespace.SnapshotRec) types.Snapshot {
	return types.Snapshot{Bucket: bucket, Name: rec.Name, ID: rec.ID, Root: root, Created: time.Unix(0, rec.Created),
		Scheduled: rec.Scheduled, Mirror: rec.Mirror, Backup: rec.Backup, Expires: expiryOf(rec)}
}

// inCatalog calls fn with a bucket's root and a view of the control group.
func (svc *Service) inCatalog(ctx context.Context, bucket string, fn func(v *namespace.View, root object.InodeID) error) error {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return err
	}
	return svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error { return fn(v, root) })
}

// records returns a bucket's snapshots, oldest first, and its header from the same view.
func (svc *Service) records(ctx context.Context, root object.InodeID) (list []namespace.SnapshotRec, cat namespace.Catalog, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		if cat, err = v.Catalog(root); err == nil {
			list, err = v.Snapshots(root)
		}
		return err
	})
	return list, cat, err
}

// List returns a bucket's snapshots, oldest first.
func (svc *Service) List(ctx context.Context, bucket string) (list []types.Snapshot, err error) {
	err = svc.inCatalog(ctx, bucket, func(v *namespace.View, root object.InodeID) error {
		recs, err := v.Snapshots(root)
		for _, rec := range recs {
			list = append(list, describe(bucket, root, rec))
		}
		return err
	})
	return list, object.WithOp(err, "list snapshots", bucket, "")
}

// Any reports whether a bucket has a snapshot.
func (svc *Service) Any(ctx context.Context, bucket string) (found bool, err error) {
	err = svc.inCatalog(ctx, bucket, func(v *namespace.View, root object.InodeID) error {
		cat, err := v.Catalog(root)
		found = cat.Count > 0
		return err
	})
	return found, err
}

// Usage returns, by snapshot ID, the bytes that each snapshot is the latest to have. Data counts once
// it would otherwise have been reclaimed, a few seconds after it has left the bucket.
func (svc *Service) Usage(ctx context.Context, bucket string) (map[uint64]int64, error) {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return nil, err
	}
	bytes, err := svc.usage(ctx, root, false)
	return bytes, object.WithOp(err, "list snapshots", bucket, "")
}

// usage is Usage. withGarbage adds the data that has yet to be reclaimed, at the cost of reading its records.
func (svc *Service) usage(ctx context.Context, root object.InodeID, withGarbage bool) (map[uint64]int64, error) {
	var mu sync.Mutex
	bytes := map[uint64]int64{}
	err := svc.eachPartition(func(id object.PartitionID) error {
		return svc.Coord.InView(ctx, id, func(v *namespace.View) error {
			cuts, err := v.Cuts(root)
			var pending map[uint64]int64
			if err == nil && withGarbage {
				pending, err = v.PendingRetention(root)
			}
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for _, cut := range cuts {
				bytes[cut.ID] += cut.Bytes + pending[cut.ID]
			}
			return nil
		})
	})
	return bytes, err
}

// Delete removes a snapshot from the catalog. The leaders then drop its cuts.
func (svc *Service) Delete(ctx context.Context, mut txn.Mutation, bucket, name string) error {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err == nil {
		err = svc.changeCatalog(ctx, mut, &namespace.CatalogOp{Bucket: root, Delete: &namespace.SnapshotRec{Name: name}})
	}
	return object.WithOp(err, "delete snapshot", bucket, "")
}

// deleteUnchanged deletes a snapshot, unless its record has changed or is gone.
func (svc *Service) deleteUnchanged(ctx context.Context, root object.InodeID, rec namespace.SnapshotRec) error {
	return types.IgnoreNotFound(svc.changeCatalog(ctx, txn.Mutation{}, &namespace.CatalogOp{Bucket: root, Delete: &rec}))
}

func (svc *Service) changeCatalog(ctx context.Context, mut txn.Mutation, op *namespace.CatalogOp) error {
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, object.Control, &namespace.Command{Catalog: op})
	})
	return err
}

// bucketNamed is the condition that a bucket still exists.
func bucketNamed(bucket string, root object.InodeID) *namespace.Named {
	return &namespace.Named{Dir: object.RootInode, Name: bucket + "/", Inode: root}
}

// maxParallel bounds the partitions that are addressed at once.
const maxParallel = 256

// eachPartition calls fn for all data partitions in parallel, and returns the first error.
func (svc *Service) eachPartition(fn func(object.PartitionID) error) error {
	return eachUpTo(svc.Coord.LastAnnounced(), fn)
}

// eachUpTo is eachPartition for the data partitions up to last.
func eachUpTo(last object.PartitionID, fn func(object.PartitionID) error) error {
	var g errgroup.Group
	g.SetLimit(maxParallel)
	for id := txn.FirstData; id <= last; id++ {
		g.Go(func() error { return fn(id) })
	}
	return g.Wait()
}

func (svc *Service) changeCut(ctx context.Context, id object.PartitionID, op namespace.CutOp) (*namespace.Result, error) {
	return svc.Coord.Apply(ctx, id, &namespace.Command{Cut: &op})
}
