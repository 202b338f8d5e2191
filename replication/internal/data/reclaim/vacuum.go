package reclaim

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// auditsPerPass is the pause between two passes, in intervals of the orphan audit.
	auditsPerPass = 3
	// pageInodes is how many inodes one view reads. After a full page, the pass pauses for up to
	// idleFactor times as long as that took.
	pageInodes, idleFactor = 512, 50
	// maxEmpty bounds the directories of a partition that one pass leaves to the next.
	maxEmpty = 1 << 14
)

// Vacuum vacuums the partitions that its node leads. It runs one pass at a time.
type Vacuum struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Paths   *paths.Resolver

	empty [object.MaxPartitions]emptyDirs // by partition, as of the last pass
}

// emptyDirs has the empty implicit directories.
type emptyDirs map[object.InodeID]emptyDir

type emptyDir struct {
	change uint64    // Inode.Change
	since  time.Time // when a pass first saw that
}

// Task makes the passes.
func (vac *Vacuum) Task() jobs.Task {
	every := auditsPerPass * orphans.Interval()
	return jobs.Task{First: every, Every: every, Retry: jobs.FailingAfter, Blocked: vac.Cluster.WhyGCPaused,
		Run: func(ctx context.Context) error { return vac.Pass(ctx, every) }}
}

// Pass vacuums each partition that this node leads, unless garbage collection is paused. It removes the
// directories that earlier passes have seen empty for minAge.
func (vac *Vacuum) Pass(ctx context.Context, minAge time.Duration) error {
	return vac.Coord.EachLed(object.Control, func(ctx context.Context, p *txn.Partition, _ *txn.Replica) error {
		if vac.Cluster.GCPaused() {
			return nil
		}
		return vac.vacuum(ctx, p.ID, minAge)
	})(ctx)
}

func (vac *Vacuum) vacuum(ctx context.Context, id object.PartitionID, minAge time.Duration) error {
	deleted, failed := vac.deletedBuckets(ctx, id) // before the scan, so that no inode gets their labels behind it
	empty := emptyDirs{}
	err := vac.eachInode(ctx, id, func(n *object.Inode) {
		deleted = slices.DeleteFunc(deleted, n.IsIn)
		switch earlier, seen := vac.empty[id][n.ID]; {
		case !n.Implicit || n.Fragment != nil || !vac.Coord.IsEmpty(ctx, n.ID):
		case seen && earlier.change == n.Change:
			if empty[n.ID] = earlier; time.Since(earlier.since) >= minAge { // it stays listed, in case that fails
				err := types.IgnoreStale(vac.prune(ctx, n.ID))
				if failed = cmp.Or(failed, err); err == nil {
					delete(empty, n.ID)
				}
			}
		case len(empty) < maxEmpty:
			empty[n.ID] = emptyDir{n.Change, time.Now()}
		}
	})
	if err != nil {
		return err
	}
	vac.empty[id] = empty
	for _, bucket := range deleted {
		if _, err := vac.Coord.Apply(ctx, id, &namespace.Command{ForgetBucket: &namespace.ForgetBucket{Bucket: bucket}}); err != nil {
			return err
		}
	}
	return failed
}

// eachInode calls fn, outside any view, for the inodes of a partition in the order of their IDs.
func (vac *Vacuum) eachInode(ctx context.Context, id object.PartitionID, fn func(*object.Inode)) error {
	for after := object.InodeID(0); ; {
		var page []*object.Inode
		started := time.Now()
		err := vac.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			page, err = v.InodesAfter(after, pageInodes)
			return err
		})
		if err != nil {
			return err
		}
		pause := idleFactor * time.Since(started)
		for _, n := range page {
			fn(n)
			after = n.ID
		}
		if len(page) < pageInodes {
			return nil
		}
		if err := jobs.Yield(ctx, pause); err != nil {
			return err
		}
	}
}

// deletedBuckets returns the deleted buckets that a partition remembers, and whose labels no directory has.
func (vac *Vacuum) deletedBuckets(ctx context.Context, id object.PartitionID) (deleted []object.InodeID, _ error) {
	if !vac.Cluster.Uses(formats.ForgottenBuckets) {
		return nil, nil
	}
	var remembered []object.InodeID
	err := vac.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
		remembered, err = v.RememberedBuckets()
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, bucket := range remembered {
		if ok, err := vac.isDeleted(ctx, bucket); err != nil {
			return deleted, err
		} else if ok {
			deleted = append(deleted, bucket)
		}
	}
	return deleted, nil
}

func (vac *Vacuum) isDeleted(ctx context.Context, bucket object.InodeID) (deleted bool, err error) {
	if gone, err := vac.Coord.IsGone(ctx, bucket); !gone {
		return false, err
	}
	if mirrored, err := vac.hasMirror(ctx, bucket); mirrored || err != nil { // a recovery has lost its root
		return false, err
	}
	err = vac.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		marks, err := v.Marks()
		deleted = !marks.Covers(bucket)
		return err
	})
	return deleted, err
}

func (vac *Vacuum) hasMirror(ctx context.Context, bucket object.InodeID) (has bool, err error) {
	err = vac.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		m, err := v.Mirror(bucket)
		has = m.State != 0
		return err
	})
	return has, err
}

// prune removes an empty implicit directory and the ancestors that it leaves empty, unless it may stand
// for SSE-C objects at the other site of a mirror.
func (vac *Vacuum) prune(ctx context.Context, dir object.InodeID) error {
	at, top, err := vac.ancestors(ctx, dir)
	if err != nil || at == nil {
		return err
	}
	if top.Name != paths.VersionsDir {
		if mirrored, err := vac.hasMirror(ctx, top.Parent); mirrored || err != nil {
			return err
		}
	}
	vac.Coord.Prune(dir, at)
	return nil
}

// ancestors returns the names that lead to a directory, also to a hidden one, and the one of them that is
// in the bucket's root.
func (vac *Vacuum) ancestors(ctx context.Context, dir object.InodeID) (at, top *namespace.Cascade, _ error) {
	next := &at
	for range object.MaxPath {
		n, err := vac.Coord.DirAtRest(ctx, dir, nil)
		if err != nil || n.Parent == object.RootInode {
			return at, top, err
		}
		name, err := vac.Paths.WithVersions().DirName(ctx, n.Parent, dir)
		if err != nil {
			return nil, nil, err
		}
		top = &namespace.Cascade{Parent: n.Parent, Name: name}
		*next = top
		next, dir = &top.Up, n.Parent
	}
	return nil, nil, object.Errorf(object.KindCorrupt, "the ancestors of inode %s form a cycle: run \"bucketdb cluster check\"", dir)
}
