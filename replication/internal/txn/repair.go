package txn

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// RepairFragments makes the fragments below a directory or fragment fit it again, if a recovery has lost
// one, or the last entries of either. Otherwise it only reads. See ../tree/split/DESIGN.md.
func (co *Coordinator) RepairFragments(ctx context.Context, id object.InodeID) error {
	source, err := co.GetAttr(ctx, id)
	if err != nil || source.Split == nil || isPassing(source) {
		return err
	}
	return co.repairBelow(ctx, source, source, 0)
}

// isPassing reports whether a fragment is split, and passes on the steps that its source repeats.
func isPassing(f *object.Inode) bool {
	return f.Split != nil && f.Fragment != nil && !f.Fragment.Received.All
}

// repairBelow repairs the fragments of parent, which get their names from the source that was read
// before. That is parent itself, unless it is passing. They then number the steps from offset, which
// is beyond the steps of parent's own split.
func (co *Coordinator) repairBelow(ctx context.Context, before, parent *object.Inode, offset uint64) error {
	fragments := make([]*object.Inode, len(parent.Split.Fragments))
	var reads errgroup.Group
	for i, fragment := range parent.Split.Fragments {
		reads.Go(func() (err error) {
			fragments[i], err = co.GetAttr(ctx, fragment)
			return types.IgnoreStale(err)
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	// The second read tells damage from a step or an rmdir that ran between the others.
	var source *object.Inode
	stays := false
	err := co.InView(ctx, before.ID.Partition(), func(v *namespace.View) (err error) {
		source, err = v.Inode(before.ID)
		stays = v.TakesEntries(before.ID)
		return err
	})
	if err != nil || !stays || source.Split.Steps != before.Split.Steps {
		return err
	}
	want := *source.Split
	want.Steps += offset
	var g errgroup.Group
	for i, f := range fragments {
		g.Go(func() (err error) {
			if f == nil || !fits(f.Fragment, &want) {
				if f, err = co.repair(ctx, parent, i, f, &want); err != nil {
					return err
				}
			}
			switch {
			case isPassing(f):
				return co.repairBelow(ctx, source, f, offset+f.Split.Steps)
			case f.Split != nil:
				return co.repairBelow(ctx, f, f, 0)
			}
			return nil
		})
	}
	return g.Wait()
}

// fits reports whether a fragment has received the names that its source has released, and beyond
// those at most the locked ones.
func fits(f *object.Fragment, source *object.Split) bool {
	return f.Received == source.Moved && (f.Steps == source.Steps || f.Received.All) ||
		f.Steps == source.Steps+1 && source.Moving != nil && f.Received == *source.Moving
}

// repair makes the i-th fragment of parent continue from a split, and returns it. It was read as found,
// or is missing if that is nil.
func (co *Coordinator) repair(ctx context.Context, parent *object.Inode, i int, found *object.Inode, from *object.Split) (*object.Inode, error) {
	id := parent.Split.Fragments[i]
	c := &namespace.RepairFragment{Node: namespace.NewFragments(parent, len(parent.Split.Fragments))[i], Copies: from.Ways}
	c.Node.Fragment.Steps, c.Node.Fragment.Received = from.Steps, from.Moved
	if found != nil {
		if found.Split != nil && (c.Copies == 0 || !found.Split.Moved.All) { // its own leader finishes its split
			return nil, object.Errorf(object.KindBusy,
				"the split of directory %s has lost steps, and continues once its fragment %s has passed its names on",
				parent.Directory(), id)
		}
		c.Version, c.Steps = found.Version, found.Fragment.Steps
	}
	for partial := true; partial; {
		r, err := co.Apply(ctx, id.Partition(), &namespace.Command{Split: &namespace.SplitOp{Dir: id, Repair: c}})
		if err != nil {
			return nil, err
		}
		partial = r.Partial
	}
	co.Log.Error("a split directory has lost changes, and continues with the names that are left: run \"bucketdb cluster check\"",
		"directory", parent.Directory(), "fragment", id, "missing", found == nil)
	return co.GetAttr(ctx, id)
}
