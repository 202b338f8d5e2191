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

// This file keeps directories from moving below themselves. See ../DESIGN.md, "Loops".

// checkLoops rejects moving a directory below itself. own is the rename's transaction, once it has its intents.
func (svc *Service) checkLoops(ctx context.Context, rn *dirRename, own *namespace.TxID) error {
	if rn.Dir == rn.NewDir {
		return nil
	}
	moves := rn.moves()
	isMoving := func(dir object.InodeID) bool {
		return slices.ContainsFunc(moves, func(m namespace.Reparent) bool { return m.Dir == dir })
	}
	for _, m := range moves {
		safe, err := svc.cannotLoop(ctx, isMoving, m.Parent)
		if err == nil && !safe {
			err = svc.checkLoop(ctx, isMoving, m.Parent, own)
		}
		if err != nil {
			return rn.againIfStale(err)
		}
	}
	return nil
}

// cannotLoop reports whether newDir leads to the root, and to no moving directory, however the other
// renames in progress end. It waits for none of them.
func (svc *Service) cannotLoop(ctx context.Context, isMoving func(object.InodeID) bool, newDir object.InodeID) (rooted bool, _ error) {
	seen := map[object.InodeID]bool{}
	for pending := []object.InodeID{newDir}; len(pending) > 0; pending = pending[1:] {
		switch at := pending[0]; {
		case at == 0 || at == object.RootInode:
			rooted = true
		case isMoving(at):
			return false, nil
		case !seen[at]:
			seen[at] = true
			var parents []object.InodeID
			err := svc.Coord.InView(ctx, at.Partition(), func(v *namespace.View) (err error) {
				parents, err = v.PossibleParents(at)
				return err
			})
			if err != nil || parents == nil {
				return false, types.IgnoreStale(err)
			}
			pending = append(pending, parents...)
		}
	}
	return rooted, nil
}

// checkLoop follows parent pointers from newDir, waiting for their intents, and fails if it meets a
// moving directory. It returns KindCorrupt for a cycle, which only damage can cause.
func (svc *Service) checkLoop(ctx context.Context, isMoving func(object.InodeID) bool, newDir object.InodeID, own *namespace.TxID) error {
	// Brent's cycle detection (BIT 20, 1980): the mark advances after twice as many steps each
	// time.
	mark, steps, limit := object.InodeID(0), 0, 1
	for at := newDir; at != 0 && at != object.RootInode; steps++ {
		switch {
		case isMoving(at):
			return object.Errorf(object.KindLoop, "a directory cannot be moved below itself")
		case at == mark && steps > 0 && svc.isOwnAncestor(ctx, at, steps):
			return object.Errorf(object.KindCorrupt,
				"the metadata is damaged: directory %v, on the destination path, is its own ancestor; "+
					"choose another destination, and copy this directory's contents to a new one", at)
		case steps == limit:
			mark, steps, limit = at, 0, 2*limit
		}
		ino, err := svc.Coord.DirAtRest(ctx, at, own)
		if at != newDir && object.IsKind(err, object.KindStale) {
			return txn.Again(err) // the directory below it has moved away since
		} else if err != nil {
			return err
		}
		at = ino.Parent
	}
	return nil
}

// isOwnAncestor reports whether a directory is still its ancestor so many levels up, and has not
// changed meanwhile. Concurrent renames can lead a walk past one directory twice.
func (svc *Service) isOwnAncestor(ctx context.Context, dir object.InodeID, levels int) bool {
	var first *object.Inode
	for at := dir; levels >= 0; levels-- {
		n, err := svc.Coord.GetAttr(ctx, at)
		if err != nil {
			return false
		}
		if first = cmp.Or(first, n); levels == 0 {
			return n.ID == dir && n.Moved == first.Moved
		}
		at = n.Parent
	}
	return false
}
