package labels

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// queueBatch is how many items of a queue are read at a time, and maxDirs how many of them advance
	// at once.
	queueBatch, maxDirs = 64, 8
	// pageEntries bounds the entries that one step verifies, and pageBytes the inodes that it rewrites.
	pageEntries, pageBytes = 1000, 128 << 10
	// pagePause leaves most of a partition's time to its clients.
	pagePause = 10 * time.Millisecond
)

// drain works on a partition's queue until it is empty.
func (svc *Service) drain(ctx context.Context, id object.PartitionID, proceed func() bool) error {
	for round := 0; proceed(); round++ {
		var queue []namespace.Relabeling
		err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			queue, err = v.Relabelings(queueBatch)
			return err
		})
		if err == nil && round > 0 && len(queue) > 0 {
			err = jobs.Yield(ctx, pagePause)
		}
		if err != nil || len(queue) == 0 {
			return err
		}
		var g errgroup.Group
		g.SetLimit(maxDirs)
		for _, item := range queue {
			g.Go(func() error {
				err := svc.advance(ctx, id, item)
				if object.IsKind(err, object.KindPrecondition) || errors.Is(err, txn.ErrAgain) {
					return nil // the next round reads the item again
				}
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// advance takes one step of an item: it corrects the directory's own label, or else a page of entries.
func (svc *Service) advance(ctx context.Context, id object.PartitionID, item namespace.Relabeling) (err error) {
	step := &namespace.RelabelStep{Dir: item.Dir, Begun: item.Begun}
	if item.Dir != 0 && item.From == nil {
		if step.Bucket, err = svc.inheritedLabel(ctx, item.Dir); err != nil {
			return err
		}
	}
	if step.Bucket == 0 {
		if err := svc.relabelPage(ctx, id, item, step); err != nil {
			return err
		}
	}
	if item.Dir != 0 && step.Bucket == 0 && step.From == nil {
		if err := svc.enqueueFragments(ctx, item.Dir); err != nil {
			return err
		}
	}
	return svc.apply(ctx, id, namespace.LabelOp{Step: step})
}

// enqueueFragments queues the fragments of a directory whose own entries are right. From then on, no
// wrong one can move to them.
func (svc *Service) enqueueFragments(ctx context.Context, id object.InodeID) error {
	dir, err := svc.Coord.GetAttr(ctx, id)
	if err != nil || dir.Split == nil {
		return types.IgnoreStale(err)
	}
	for _, fragment := range dir.Split.Fragments {
		if err := svc.apply(ctx, fragment.Partition(), namespace.LabelOp{Enqueue: []object.InodeID{fragment}}); err != nil {
			return err
		}
	}
	return nil
}

// inheritedLabel returns the label of a directory's parent if the directory must take it, or else 0.
// A parent that has none yet, or that the directory has left, leads to another item later.
func (svc *Service) inheritedLabel(ctx context.Context, id object.InodeID) (object.InodeID, error) {
	dir, err := svc.Coord.DirAtRest(ctx, id, nil)
	if err != nil || !dir.IsDir() || dir.Parent == object.RootInode {
		return 0, types.IgnoreStale(err)
	}
	parent, err := svc.Coord.GetAttr(ctx, dir.Parent)
	if err != nil || parent.Home() == dir.Home() || parent.Home() == object.RootInode {
		return 0, types.IgnoreStale(err)
	}
	return parent.Home(), nil
}

// entry is a name that is being verified.
type entry struct {
	namespace.QueuedEntry
	bucket object.InodeID // of its directory
	child  *object.Inode  // nil if it was deleted
}

// isWrong reports whether the entry's inode lacks the label of its directory, if that has one.
func (e *entry) isWrong() bool {
	switch {
	case e.child == nil || e.bucket == object.RootInode:
		return false
	case e.child.IsDir():
		return e.child.Home() != e.bucket
	}
	return namespace.CountsIn(e.child, e.In) != e.bucket
}

// relabelPage verifies an item's next entries. It queues the subdirectories and relabels the remote
// files that are wrong, and leaves the local files to step.
func (svc *Service) relabelPage(ctx context.Context, id object.PartitionID, item namespace.Relabeling, step *namespace.RelabelStep) error {
	entries, err := svc.readPage(ctx, id, item)
	if err != nil {
		return err
	}
	subdirs, bytes := map[object.PartitionID][]object.InodeID{}, 0
	for i, e := range entries {
		if e.Tx != nil && i == 0 {
			if err := svc.Coord.AwaitTx(ctx, *e.Tx, id, patientAttempt, nil); err != nil {
				return err
			}
		}
		if step.Seen = item.Seen + uint64(i); e.Tx != nil || i == pageEntries || bytes > pageBytes {
			step.From = e.Key
			break
		}
		switch at := e.Inode.Partition(); {
		case !e.isWrong():
		case e.child.IsDir():
			subdirs[at] = append(subdirs[at], e.Inode)
		case at == id:
			step.Files = append(step.Files, object.Spot{Dir: e.Dir, Name: e.Name})
			bytes += 512 + len(e.child.Target) + object.AttributeBytes(e.child.Xattrs, e.child.Meta)
		default:
			if err := svc.relabelRemote(ctx, &e); err != nil {
				return err
			}
		}
	}
	for at, dirs := range subdirs {
		if err := svc.apply(ctx, at, namespace.LabelOp{Enqueue: dirs}); err != nil {
			return err
		}
	}
	return nil
}

// patientAttempt makes AwaitTx resolve a transaction, unless this node is running it. A page begins
// with an intent only when that has outlasted the pause after the page before.
const patientAttempt = 3

// readPage returns up to one entry more than a step verifies.
func (svc *Service) readPage(ctx context.Context, id object.PartitionID, item namespace.Relabeling) (entries []entry, err error) {
	var children []object.DirEntry
	err = svc.Coord.InView(ctx, id, func(v *namespace.View) error {
		queued, err := v.QueuedEntries(item, pageEntries+1)
		if err != nil {
			return err
		}
		entries, children = make([]entry, len(queued)), make([]object.DirEntry, len(queued))
		for i, q := range queued {
			entries[i], children[i].Dentry = entry{QueuedEntry: q, bucket: object.RootInode}, q.Dentry
			if i > 0 && q.Dir == queued[i-1].Dir {
				entries[i].bucket = entries[i-1].bucket
			} else if dir, err := v.Inode(q.Dir); err == nil {
				entries[i].bucket = dir.Home()
			} else if !object.IsKind(err, object.KindStale) {
				return err
			}
		}
		return v.FillAttrs(children)
	})
	read := []object.PartitionID{id}
	for i := 0; i < len(children) && err == nil; i++ {
		if at := children[i].Inode.Partition(); !slices.Contains(read, at) {
			read = append(read, at)
			err = types.IgnoreStale(svc.Coord.InView(ctx, at, func(v *namespace.View) error { return v.FillAttrs(children) }))
		}
		entries[i].child = children[i].Attr
	}
	return entries, err
}

// relabelRemote moves the link of a file that lives in another partition than its name.
func (svc *Service) relabelRemote(ctx context.Context, e *entry) error {
	name := namespace.Named{Dir: e.Dir, Name: e.Name, Inode: e.Inode}
	_, err := svc.Coord.Transact(ctx, txn.Mutation{}, txn.Transaction{
		Operations: []txn.Operation{
			{Partition: e.Dir.Partition(), Do: namespace.Half{Stay: &name}},
			{Partition: e.Inode.Partition(), Do: namespace.Half{Recount: &namespace.Recount{Inode: e.Inode, From: e.In, To: e.bucket}}},
		},
		Decider: e.Dir.Partition(),
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Relabel: &namespace.RelabelName{Named: name, From: e.In, To: e.bucket}}
		},
	})
	if object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindConflict) {
		return txn.Again(err) // the name has changed
	}
	return err
}
