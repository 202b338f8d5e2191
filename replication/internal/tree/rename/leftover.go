package rename

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DropLeftover removes one name of a directory to which a recovery has left several. It keeps one that
// can be reached from a bucket, and of those prefers the one in the directory's parent. It fails with
// KindCorrupt if there is none, and with KindConflict if the names have changed.
func (svc *Service) DropLeftover(ctx context.Context, id object.InodeID, spots []object.Spot) error {
	dir, err := svc.Coord.GetAttr(ctx, id)
	if err != nil {
		return err
	}
	var names []object.Spot
	for _, at := range spots {
		if at.Dir == dir.Parent {
			names = slices.Insert(names, 0, at)
		} else {
			names = append(names, at)
		}
	}
	if len(names) < 2 {
		return errNamesChanged()
	}
	for i, keep := range names {
		switch ok, err := svc.isReachable(ctx, keep.Dir, id); {
		case err != nil:
			return err
		case ok:
			return svc.dropName(ctx, id, names[(i+1)%len(names)], keep)
		}
	}
	return object.Errorf(object.KindCorrupt, "no name of directory %s can be reached from a bucket", id)
}

func errNamesChanged() error {
	return object.Errorf(object.KindConflict, "the directory was renamed concurrently")
}

// isReachable reports whether names lead from the root to a directory, other than through avoid. No
// client can change that, because a directory with an entry cannot be removed.
func (svc *Service) isReachable(ctx context.Context, id, avoid object.InodeID) (bool, error) {
	for range object.MaxPath {
		if id == object.RootInode || id == avoid {
			return id != avoid, nil
		}
		dir, err := svc.Coord.DirAtRest(ctx, id, nil)
		if err != nil {
			return false, types.IgnoreStale(err)
		}
		if _, err := svc.Paths.DirName(ctx, dir.Parent, id); types.IsTransient(err) || ctx.Err() != nil {
			return false, cmp.Or(err, ctx.Err())
		} else if err != nil {
			return false, svc.failIfMoved(ctx, dir)
		}
		id = dir.Parent
	}
	return false, nil
}

// failIfMoved tells a directory whose name was lost from one that was renamed since it was read.
func (svc *Service) failIfMoved(ctx context.Context, before *object.Inode) error {
	now, err := svc.Coord.DirAtRest(ctx, before.ID, nil)
	if err == nil && (now.Parent != before.Parent || now.Moved != before.Moved) {
		return errNamesChanged()
	}
	return err
}

// dropName is a rename from one name to the other, which exists already and has an intent meanwhile.
func (svc *Service) dropName(ctx context.Context, id object.InodeID, drop, keep object.Spot) error {
	_, e, err := svc.Paths.Entries(ctx, drop.Dir, drop.Name)
	if err != nil {
		return err
	}
	if e == nil || e.Inode != id {
		return errNamesChanged()
	}
	rn := Request{Dir: drop.Dir, Name: drop.Name, NewDir: keep.Dir, NewName: keep.Name}
	svc.route(&rn)
	_, err = svc.moveDirs(ctx, txn.Mutation{}, &dirRename{Request: rn, entry: e, plan: func() (txn.Transaction, error) {
		return keeping(rn.target, keep.Name, id, rn.SourceIntent(e)), nil
	}})
	return err
}

// Reparent points a directory to the parent that has its name, which a recovery may have kept from
// happening. It fails if the directory has lost that name.
func (svc *Service) Reparent(ctx context.Context, id object.InodeID, name object.Spot) error {
	return svc.Coord.Retry(ctx, func() error {
		point := txn.Operation{Partition: id.Partition(), Do: namespace.Half{Reparent: &namespace.Reparent{Dir: id, Parent: name.Dir}}}
		_, err := svc.Coord.Transact(ctx, txn.Mutation{}, keeping(svc.Coord.FragmentOf(name.Dir, name.Name), name.Name, id, point))
		return err
	})
}

// keeping returns a transaction that does op, provided that a directory has a name in a fragment.
func keeping(fragment object.InodeID, name string, id object.InodeID, op txn.Operation) txn.Transaction {
	stay := namespace.Half{Stay: &namespace.Named{Dir: fragment, Name: name + "/", Inode: id}}
	return txn.Transaction{
		Operations: []txn.Operation{op, {Partition: fragment.Partition(), Do: stay}},
		Decider:    fragment.Partition(),
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{DropRefs: &namespace.DropRefs{}} // a no-op: only the outcome matters
		},
	}
}
