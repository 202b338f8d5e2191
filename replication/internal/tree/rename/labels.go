package rename

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps bucket labels right through renames. See ../../bucket/labels/DESIGN.md.

// recount returns the operation that moves the link of a file's name to the bucket of newDir.
func (svc *Service) recount(ctx context.Context, dir object.InodeID, name string, ino, newDir object.InodeID) (*namespace.Recount, error) {
	var e *namespace.Entry
	err := svc.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
		e, err = v.LookupOne(dir, name, false)
		return err
	})
	var to *object.Inode
	if err == nil {
		to, err = svc.Coord.GetAttr(ctx, newDir)
	}
	if object.IsKind(err, object.KindStale) || svc.Coord.Redirected(err) || err == nil && (e == nil || e.Inode != ino) {
		err = txn.Again(object.Errorf(object.KindConflict, "the file or its directory was changed concurrently"))
	}
	if err != nil {
		return nil, err
	}
	return &namespace.Recount{Inode: ino, From: e.In, To: to.Home()}, nil
}

func recounting(r *namespace.Recount) txn.Operation {
	return txn.Operation{Partition: r.Inode.Partition(), Do: namespace.Half{Recount: r}}
}

// crossedBuckets returns the buckets to mark for a directory rename, or nil if it stays in one. The
// caller has the rename record.
func (svc *Service) crossedBuckets(ctx context.Context, rn Request, rec *namespace.DirRename) (*[2]object.InodeID, error) {
	if !rec.Labeled || rn.Dir == rn.NewDir {
		return nil, nil
	}
	buckets := &[2]object.InodeID{rn.Dir, rn.NewDir}
	for i, id := range buckets {
		dir, err := svc.Coord.GetAttr(ctx, id)
		if err != nil {
			return nil, err
		}
		if buckets[i] = dir.Home(); rec.Marked {
			if buckets[i], err = svc.Paths.BucketRoot(ctx, id); err != nil {
				return nil, err
			}
		}
	}
	if buckets[0] == buckets[1] {
		return nil, nil
	}
	return buckets, nil
}

// relabel queues a renamed directory if it lacks the label of its new parent.
func (svc *Service) relabel(ctx context.Context, rec *namespace.DirRename, moved object.InodeID) error {
	if !rec.Marked && rec.Labeled {
		return nil
	}
	dir, err := svc.Coord.DirAtRest(ctx, moved, nil)
	if err != nil || dir.Parent == object.RootInode && dir.Home() == moved {
		return types.IgnoreStale(err)
	}
	if parent, err := svc.Coord.GetAttr(ctx, dir.Parent); err != nil || parent.Home() == dir.Home() {
		return types.IgnoreStale(err)
	}
	_, err = svc.Coord.Apply(ctx, moved.Partition(), &namespace.Command{Labels: &namespace.LabelOp{Enqueue: []object.InodeID{moved}}})
	return err
}

// Resolve ends a directory rename that its coordinator has abandoned, and releases its record.
func (svc *Service) Resolve(ctx context.Context, rec *namespace.DirRename) error {
	err := svc.resolveRename(ctx, rec)
	if err == nil {
		svc.endRename(rec)
	}
	return err
}

// staysInBucket reports whether both ends of a rename are certainly in one bucket. That holds for as
// long as the target's partition has the rename epoch that it returns, because a move between buckets
// raises it together with the marks.
func (svc *Service) staysInBucket(ctx context.Context, rn Request) (epoch uint64, ok bool, _ error) {
	var bucket object.InodeID
	for i, id := range slices.Compact([]object.InodeID{rn.target, rn.source}) {
		err := svc.Coord.InView(ctx, id.Partition(), func(v *namespace.View) error {
			dir, err := v.Inode(id)
			if err != nil {
				return err
			}
			if i == 0 {
				bucket = dir.Home()
				if epoch, err = v.Epoch(); err != nil {
					return err
				}
			}
			marks, err := v.Marks()
			ok = marks.Trusts(dir) && dir.Home() == bucket
			return err
		})
		if err != nil || !ok {
			return 0, false, rn.againIfStale(err)
		}
	}
	return epoch, true, nil
}
