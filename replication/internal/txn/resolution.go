package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Resolution is what a change by key relies on: that its keys still lead to the directories that it
// names. The zero value is for a change that names them by inode ID.
type Resolution struct {
	// Epoch is the rename epoch that was read before the keys were resolved.
	Epoch uint64
	// Paths are those that a rename can change without raising Epoch.
	Paths []Path
}

// Path is the directories that a key has led through.
type Path interface {
	// Guard returns a path epoch of a partition, which every rename of one of the directories will
	// exceed before it commits. known is one that the partition has reached, or 0. Guard returns
	// ErrAgain if such a rename has begun.
	Guard(ctx context.Context, id object.PartitionID, known uint64) (uint64, error)
	// Check returns ErrAgain unless the directories have kept their names since they were resolved.
	Check(ctx context.Context) error
}

// ByKey reports whether there is a key to resolve again.
func (r Resolution) ByKey() bool { return r.Epoch != 0 }

// And returns the resolution of a change that relies on both.
func (r Resolution) And(other Resolution) Resolution {
	return Resolution{Epoch: earliest(r.Epoch, other.Epoch), Paths: slices.Concat(r.Paths, other.Paths)}
}

// earliest returns the lower of two epochs, where 0 is none.
func earliest(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// guard returns the Command.PathEpoch for a partition. known is as in Path.Guard.
func (r Resolution) guard(ctx context.Context, id object.PartitionID, known uint64) (epoch uint64, _ error) {
	for _, p := range r.Paths {
		e, err := p.Guard(ctx, id, known)
		if err != nil {
			return 0, err
		}
		epoch = earliest(epoch, e)
	}
	return epoch, nil
}

func (r Resolution) check(ctx context.Context) error {
	for _, p := range r.Paths {
		if err := p.Check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// DirAtRest is GetAttr for a caller that follows parent pointers. It waits for a rename that may have
// given the directory another parent. ownTx is as in AwaitTx.
func (co *Coordinator) DirAtRest(ctx context.Context, dir object.InodeID, ownTx *namespace.TxID) (*object.Inode, error) {
	for attempt := 0; ; attempt++ {
		var n *object.Inode
		var moving *namespace.TxRef
		err := co.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
			n, moving, err = v.Reparenting(dir)
			return err
		})
		switch {
		case err != nil || moving == nil:
			return n, err
		case ownTx != nil:
			err = co.AwaitTx(ctx, *moving, dir.Partition(), attempt, ownTx)
		default:
			err = co.AwaitDirRename(ctx, *moving, dir.Partition(), attempt)
		}
		if err != nil {
			return nil, err
		}
	}
}

// renamePatience is how many pauses, of about 2 s in all, a request gives another node's directory
// rename: as long as one of this node. A rename takes several entries, and sends all requests below it
// to look at its intent. With less, those on a busy cluster abort it each time that it starts again.
const renamePatience = 36

// AwaitDirRename is AwaitTx for the intent of a directory rename.
func (co *Coordinator) AwaitDirRename(ctx context.Context, ref namespace.TxRef, at object.PartitionID, attempt int) error {
	if attempt < renamePatience && co.active.get(ref.ID) == nil {
		return background.Backoff(ctx, attempt)
	}
	return co.AwaitTx(ctx, ref, at, attempt, nil)
}
