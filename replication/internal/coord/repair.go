package coord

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
	before, err := co.GetAttr(ctx, id)
	if err != nil || before.Split == nil {
		return err
	}
	fragments := make([]*object.Inode, len(before.Split.Fragments))
	var reads errgroup.Group
	for i, fragment := range before.Split.Fragments {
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
	err = co.InView(ctx, id.Partition(), func(v *namespace.View) (err error) {
		source, err = v.Inode(id)
		stays = v.TakesEntries(id)
		return err
	})
	if err != nil || !stays || source.Split.Steps != before.Split.Steps {
		return err
	}
	var g errgroup.Group
	for i, f := range fragments {
		switch {
		case f == nil || !fits(f.Fragment, source.Split):
			g.Go(func() error { return co.repair(ctx, source, i, f) })
		case f.Split != nil:
			g.Go(func() error { return co.RepairFragments(ctx, f.ID) })
		}
	}
	return g.Wait()
}

// fits reports whether a fragment has received the names that its source has released, and beyond
// those at most the locked ones.
func fits(f *object.Fragment, source *object.Split) bool {
	return f.Steps == source.Steps && f.Received == source.Moved ||
		f.Steps == source.Steps+1 && source.Moving != nil && f.Received == *source.Moving
}

// repair repairs the i-th fragment of source, which was read as found, or is missing if that is nil.
func (co *Coordinator) repair(ctx context.Context, source *object.Inode, i int, found *object.Inode) error {
	id := source.Split.Fragments[i]
	c := &namespace.RepairFragment{Node: namespace.NewFragments(source, len(source.Split.Fragments))[i]}
	c.Node.Fragment.Steps, c.Node.Fragment.Received = source.Split.Steps, source.Split.Moved
	if found != nil {
		if found.Split != nil {
			return object.Errorf(object.KindCorrupt,
				"the split of directory %s cannot continue, because it has lost steps that its fragment %s has passed on: "+
					"copy its files to a new directory", source.Directory(), id)
		}
		c.Version, c.Steps = found.Version, found.Fragment.Steps
	}
	_, err := co.Apply(ctx, id.Partition(), &namespace.Command{Split: &namespace.SplitOp{Dir: id, Repair: c}})
	if err == nil {
		co.Log.Error("a split directory has lost changes, and continues with the names that are left: run \"bucketdb cluster check\"",
			"directory", source.Directory(), "fragment", id, "missing", found == nil)
	}
	return err
}
