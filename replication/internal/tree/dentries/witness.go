package dentries

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A link count does not prove that a file has a name: it falls only after a name in another partition is
// gone, and nothing keeps the last name between a Raise and its decision. So a link has a witness.

// witness is a name of a file, which a link keeps in place until its own name exists.
type witness struct {
	namespace.Named
	busy bool // it has an intent
}

// isBeside reports whether the entry of a link within the file's partition can do without an intent on w.
func (w *witness) isBeside() bool { return !w.busy && w.Dir.Partition() == w.Inode.Partition() }

// findWitness returns one of a file's names, or nil if it has none or its path hints lead to none. In that
// case, no removal under those hints has yet to lower the link count.
func (ed *Editor) findWitness(ctx context.Context, id object.InodeID) (*witness, error) {
	file, err := ed.hinted(ctx, id)
	if file == nil || file.IsDir() || file.Names() == 0 {
		return nil, err
	}
	var best *witness
	var searched []object.PartitionID
	for _, at := range file.Hints {
		var e *namespace.Entry
		dir, err := ed.Coord.InFragment(ctx, at.Dir, at.Name, func(v *namespace.View, dir object.InodeID) (err error) {
			e, err = v.LookupOne(dir, at.Name, false)
			return err
		})
		if types.IgnoreStale(err) != nil {
			return nil, err
		}
		if searched = append(searched, dir.Partition()); e == nil || e.Inode != id {
			continue
		}
		if best = (&witness{namespace.Named{Dir: dir, Name: at.Name, Inode: id}, e.Tx != nil}); !best.busy {
			break
		}
	}
	if best != nil {
		return best, nil
	}
	slices.Sort(searched)
	return nil, ed.completeRemovals(ctx, file, slices.Compact(searched))
}

// completeRemovals lowers a file's link count for the names that it has lost in some partitions. It
// returns txn.ErrAgain if the file has changed since it was read.
func (ed *Editor) completeRemovals(ctx context.Context, file *namespace.HintedInode, partitions []object.PartitionID) error {
	for _, id := range partitions {
		var deferred []namespace.TxRef
		err := ed.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			deferred, err = v.DeferredLowers(file.ID)
			return err
		})
		if err != nil {
			return err
		}
		for _, ref := range deferred {
			if err := ed.Coord.ResolveTx(ctx, ref, id); err != nil {
				return err
			}
		}
	}
	now, err := ed.hinted(ctx, file.ID)
	switch {
	case now == nil:
		return err
	case now.Hold != nil:
		if err := ed.Coord.ResolveTx(ctx, *now.Hold, file.ID.Partition()); err != nil {
			return err
		}
	case slices.Equal(now.Hints, file.Hints):
		return nil
	}
	return errNamesChanged()
}

func (ed *Editor) hinted(ctx context.Context, id object.InodeID) (file *namespace.HintedInode, err error) {
	err = ed.Coord.InView(ctx, id.Partition(), func(v *namespace.View) (err error) {
		file, err = v.HintedInode(id)
		return err
	})
	return file, err
}

func errNamesChanged() error {
	return txn.Again(object.Errorf(object.KindConflict, "the names of the file changed concurrently"))
}
