// Package split spreads the names of large and busy directories over partitions. See DESIGN.md.
package split

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Cursors    *cursors.Store
	// IsDelegated reports whether a mount is caching a directory that this node leads.
	IsDelegated func(dir object.InodeID) bool
	// AnyNodeFull reports whether a node's metadata disk is at its reserve.
	AnyNodeFull func() bool
	// Large is the number of names from which a directory is split; 0 is DefaultLarge.
	Large int
}

// Service splits the directories in the partitions that its node leads. It is safe for concurrent use.
type Service struct {
	Deps
	// Begun counts the directories and fragments that this node has split.
	Begun atomic.Int64
	// ScanRate, unless it is 0, replaces scanRate in tests.
	ScanRate atomic.Int64

	activity  activity
	splitting atomic.Uint64 // the inode that Split is working on
	// widths has the smallest Fragment.Ways of directories, which saves reading their fragments.
	widths cache.LRU[object.InodeID, int]
	// repaired has the directories that were examined since the node started, as it does after a recovery.
	repaired cache.LRU[object.InodeID, bool]
}

// New returns a service that splits nothing until its Task runs.
func New(d Deps) *Service {
	d.Large = cmp.Or(d.Large, DefaultLarge)
	return &Service{Deps: d, activity: activity{dirs: map[object.InodeID]*changes{}},
		widths: cache.NewLRU[object.InodeID, int](4096), repaired: cache.NewLRU[object.InodeID, bool](4096)}
}

// stepPause leaves the partitions to their clients between two steps.
const stepPause = 2 * time.Millisecond

// stepsOfLarge is how many steps a large directory takes, so that a low threshold leaves partial splits too.
const stepsOfLarge = DefaultLarge / namespace.StepNames

// Split splits a directory or fragment into fragments in these partitions, and moves its names.
func (svc *Service) Split(ctx context.Context, id object.InodeID, partitions []object.PartitionID) error {
	svc.splitting.Store(uint64(id))
	defer svc.splitting.Store(0)
	if err := svc.Begin(ctx, id, partitions); err != nil {
		return err
	}
	return svc.Resume(ctx, id)
}

// Begin is Split, but moves no name.
func (svc *Service) Begin(ctx context.Context, id object.InodeID, partitions []object.PartitionID) error {
	return svc.Coord.Retry(ctx, func() error {
		dir, err := svc.Coord.GetAttr(ctx, id)
		if err != nil || dir.Split != nil {
			return err
		}
		begin := &namespace.BeginSplit{Dir: id, Shared: namespace.SharedAttrsOf(dir), Bucket: dir.Home()}
		tx := txn.Transaction{Decider: id.Partition(), Decide: func(prepared []*namespace.Result) *namespace.Decide {
			for _, r := range prepared {
				begin.Fragments = append(begin.Fragments, r.Inode.ID)
			}
			return &namespace.Decide{Split: begin}
		}}
		for i, node := range namespace.NewFragments(dir, len(partitions)) {
			if slices.Index(partitions, partitions[i]) != i {
				return object.Errorf(object.KindInvalid, "partition %d is given twice for the fragments of a directory", partitions[i])
			}
			tx.Operations = append(tx.Operations, txn.Operation{Partition: partitions[i], Do: namespace.Half{Birth: &namespace.Birth{Node: node}}})
		}
		if _, err = svc.Coord.Transact(ctx, txn.Mutation{}, tx); err == nil {
			svc.Begun.Add(1)
			svc.Coord.Log.Info("splitting a large or busy directory", "dir", dir.Directory(), "bucket_root", dir.Home(), "partitions", partitions)
		}
		return err
	})
}

// Resume moves the names that a split directory or fragment still has.
func (svc *Service) Resume(ctx context.Context, id object.InodeID) error {
	for {
		step, cancel := svc.Background.Detached() // a pause must leave no names locked
		done, err := svc.Step(step, id)
		if cancel(); err != nil {
			return err
		} else if done {
			svc.Coord.Log.Info("finished splitting a directory or one of its fragments", "inode", id)
			return nil
		}
		if err := jobs.Yield(ctx, stepPause); err != nil {
			return err
		}
	}
}

// Step moves the next names of a split directory or fragment, or reports that none are left.
func (svc *Service) Step(ctx context.Context, id object.InodeID) (done bool, _ error) {
	dir, err := svc.Coord.GetAttr(ctx, id)
	if err != nil || dir.Split == nil || dir.Split.Moved.All {
		return err == nil, err
	}
	// Admission lets the copies of locked names pass, because those could not even be deleted otherwise.
	if dir.Split.Moving == nil && svc.AnyNodeFull() {
		return false, object.Errorf(object.KindNoSpace, "the split of directory %s waits while a node's metadata disk is nearly full", dir.Directory())
	}
	if err := svc.Coord.RepairFragments(ctx, id); err != nil {
		return false, err
	}
	lock := &namespace.SplitOp{Dir: id, Step: dir.Split.Steps + 1, Lock: true, Names: min(max(svc.Large/stepsOfLarge, 2), namespace.StepNames)}
	if _, err := svc.Coord.Apply(ctx, id.Partition(), &namespace.Command{Split: lock}); err != nil {
		return false, err
	}
	simhook.Stall(ctx, simhook.StallAfterSplitLock, time.Second)
	return false, svc.Coord.CompleteStep(ctx, id)
}
