package reclaim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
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
)

// Vacuum vacuums the partitions that its node leads. It runs one pass at a time.
type Vacuum struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Paths   *paths.Resolver
	Cursors *cursors.Store

	positions [object.MaxPartitions]position // by partition; those of short passes are only here
}

// position is how far the vacuum of a partition has come. A directory must stay empty for a while
// before it goes. So each pass marks the log, and a later one removes what has not changed since.
type position struct {
	// After is the last inode that the current pass has seen, or 0 between passes.
	After object.InodeID `cbor:"1,keyasint"`
	// Idle is the mark that the current pass goes by, and Mark the next one. Both are log indexes.
	Idle uint64 `cbor:"2,keyasint"`
	Mark uint64 `cbor:"3,keyasint"`
	// Marked is when the log had reached Mark, in Unix nanoseconds.
	Marked int64 `cbor:"4,keyasint"`
}

// isBehind reports whether another position of the same partition has come further.
func (p position) isBehind(other position) bool {
	order := cmp.Or(cmp.Compare(p.Mark, other.Mark), cmp.Compare(p.Marked, other.Marked))
	return order < 0 || order == 0 && p.After != 0 && p.After < other.After
}

// Task makes the passes.
func (vac *Vacuum) Task() jobs.Task {
	every := auditsPerPass * orphans.Interval()
	return jobs.Task{First: every, Every: every, Retry: jobs.FailingAfter, Blocked: vac.Cluster.WhyGCPaused,
		Run: func(ctx context.Context) error { return vac.Pass(ctx, every) }}
}

// Pass vacuums each partition that this node leads, unless garbage collection is paused. It removes the
// empty directories that have not changed since an earlier pass, at least minAge ago.
func (vac *Vacuum) Pass(ctx context.Context, minAge time.Duration) error {
	return vac.Coord.EachLed(object.Control, func(ctx context.Context, p *txn.Partition, r *txn.Replica) error {
		if vac.Cluster.GCPaused() {
			return nil
		}
		return vac.vacuum(ctx, p.ID, r.Machine.Applied(), minAge)
	})(ctx)
}

// vacuum continues or makes the pass of a partition whose log has reached an index.
func (vac *Vacuum) vacuum(ctx context.Context, id object.PartitionID, applied uint64, minAge time.Duration) error {
	var stored position
	cursor, err := vac.Cursors.Open(ctx, fmt.Sprintf("vacuum/%d", id), &stored)
	if err != nil {
		return err
	}
	at := &vac.positions[id]
	if at.isBehind(stored) {
		*at = stored
	}
	var deleted []object.InodeID
	var failed error
	if at.After == 0 { // a resumed pass does not see all labels, so it forgets no bucket
		deleted, failed = vac.deletedBuckets(ctx, id) // before the scan, so that no inode gets their labels behind it
		if at.Mark == 0 || vac.Cluster.Now().Sub(time.Unix(0, at.Marked)).Abs() >= minAge {
			*at = position{Idle: at.Mark, Mark: applied, Marked: vac.Cluster.Now().UnixNano()}
		}
	}
	err = vac.eachPage(ctx, id, at.After, func(page []*object.Inode) {
		for _, n := range page {
			deleted = slices.DeleteFunc(deleted, n.IsIn)
			if n.Implicit && n.Fragment == nil && n.Change <= at.Idle && vac.Coord.IsEmpty(ctx, n.ID) {
				failed = cmp.Or(failed, types.IgnoreStale(vac.prune(ctx, n.ID)))
			}
		}
		if len(page) == pageInodes && ctx.Err() == nil {
			at.After = page[len(page)-1].ID
			cursor.Save(ctx, at)
		}
	})
	if err != nil {
		return err
	}
	at.After = 0
	cursor.Update(ctx, at) // the next leader needs the mark
	for _, bucket := range deleted {
		if _, err := vac.Coord.Apply(ctx, id, &namespace.Command{ForgetBucket: &namespace.ForgetBucket{Bucket: bucket}}); err != nil {
			return err
		}
	}
	return failed
}

// eachPage calls fn, outside any view, with the inodes of a partition that follow an ID, in their order.
func (vac *Vacuum) eachPage(ctx context.Context, id object.PartitionID, after object.InodeID, fn func([]*object.Inode)) error {
	for {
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
		if fn(page); len(page) < pageInodes {
			return nil
		}
		after = page[len(page)-1].ID
		if err := jobs.Yield(ctx, pause); err != nil {
			return err
		}
	}
}

// deletedBuckets returns the deleted buckets that a partition remembers, and whose labels no directory has.
func (vac *Vacuum) deletedBuckets(ctx context.Context, id object.PartitionID) (deleted []object.InodeID, _ error) {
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
