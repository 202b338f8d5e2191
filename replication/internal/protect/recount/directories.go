package recount

import (
	"context"
	"hash/maphash"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Renames completes the directory renames of which a recovery has lost a part.
type Renames interface {
	// DropLeftover removes one of a directory's names, and keeps another.
	DropLeftover(ctx context.Context, dir object.InodeID, names []object.Spot) error
	// Reparent makes a directory's parent pointer follow its only name.
	Reparent(ctx context.Context, dir object.InodeID, name object.Spot) error
}

// dirRow is where the records place a directory.
type dirRow struct {
	names     []object.Spot
	parent    object.InodeID // 0 if its inode was lost
	hasIntent bool           // a running operation decides where it is
}

// placeDirectories leaves each directory one name, and points it to the directory that has that.
func (svc *Service) placeDirectories(ctx context.Context) error {
	suspects, err := svc.surveyDirectories(ctx)
	if err != nil {
		return err
	}
	// One correction can make another possible, or necessary, so only a round without any is the last.
	for slices := suspects.slices(0, svc.rows()); ; {
		corrected, stuck := 0, map[object.InodeID]error{}
		for _, slice := range slices {
			rows, err := svc.locateDirectories(ctx, slice)
			if err != nil {
				return err
			}
			for id, row := range rows {
				switch done, err := svc.place(ctx, id, row); {
				case isPermanent(err):
					stuck[id] = err
				case err != nil:
					return err
				case done:
					corrected++
				}
			}
		}
		if corrected > 0 {
			continue
		}
		for id, err := range stuck {
			svc.Log.Error("cannot complete a directory's rename after the recovery: copy its contents before you remove or move it",
				"inode", id, "err", err)
		}
		return nil
	}
}

func isPermanent(err error) bool {
	return object.IsKind(err, object.KindCorrupt) || object.IsKind(err, object.KindLoop) || object.IsKind(err, object.KindReadOnly)
}

// place takes one step towards a directory with one name in its parent, and reports whether it did.
func (svc *Service) place(ctx context.Context, id object.InodeID, row *dirRow) (done bool, err error) {
	switch {
	case row.hasIntent || row.parent == 0:
	case len(row.names) > 1:
		if err = svc.Renames.DropLeftover(ctx, id, row.names); err == nil {
			svc.Log.Warn("removed a surplus name that the recovery had left to a directory", "inode", id, "names", row.names)
		}
		return true, err
	case len(row.names) == 1 && row.names[0].Dir != row.parent:
		return true, svc.Renames.Reparent(ctx, id, row.names[0])
	}
	return false, nil
}

// surveyDirectories returns the buckets in which a directory's names differ from its parent pointer.
func (svc *Service) surveyDirectories(ctx context.Context) (Suspects, error) {
	t := newTally()
	add := func(id, parent object.InodeID, n int) {
		t.add(bucketOfInode(id), maphash.Comparable(t.seed, [2]object.InodeID{id, parent}), n)
	}
	err := svc.takeDirectoryCensus(ctx, namespace.DirectoryCensus{
		Name:   func(id object.InodeID, at object.Spot, _ bool) { add(id, at.Dir, 1) },
		Parent: func(id, parent object.InodeID, _ bool) { add(id, parent, -1) },
	})
	return t.suspects(), err
}

// locateDirectories returns the directories in some buckets.
func (svc *Service) locateDirectories(ctx context.Context, slice []int) (map[object.InodeID]*dirRow, error) {
	rows, wanted := map[object.InodeID]*dirRow{}, setOf(slice)
	return rows, svc.takeDirectoryCensus(ctx, namespace.DirectoryCensus{
		Name: func(id object.InodeID, at object.Spot, hasIntent bool) {
			if row := rowOf(rows, id, wanted[bucketOfInode(id)]); row != nil {
				row.names, row.hasIntent = append(row.names, at), row.hasIntent || hasIntent
			}
		},
		Parent: func(id, parent object.InodeID, hasIntent bool) {
			if row := rowOf(rows, id, wanted[bucketOfInode(id)]); row != nil {
				row.parent, row.hasIntent = parent, row.hasIntent || hasIntent
			}
		},
	})
}

// takeDirectoryCensus shows all partitions at one instant to a census, whose Step it sets.
func (svc *Service) takeDirectoryCensus(ctx context.Context, to namespace.DirectoryCensus) error {
	c, err := svc.takeCut(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	return c.inTurns(ctx, func(v *namespace.View, step func() error) error {
		own := to
		own.Step = step
		return v.TakeDirectoryCensus(c.crossings, own)
	})
}
