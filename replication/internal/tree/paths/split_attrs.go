package paths

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Each fragment has its own times and counts its own subdirectories, so that a change of a name
// involves one partition. A mount gets their sum.

// WithFragments passes on the result of reading an inode. It completes that of a split directory.
func (res *Resolver) WithFragments(ctx context.Context, n *object.Inode, err error) (*object.Inode, error) {
	if err != nil || n == nil || n.Split == nil {
		return n, err
	}
	return res.sum(ctx, n, func(object.InodeID) bool { return false })
}

// recentInode is a fragment, and when it was read.
type recentInode struct {
	*object.Inode
	read time.Time
}

// maxFragmentAge is how old the fragments may be that ChangedDir does not read. With the mount's own
// cache, it stays near the second within which other clients' changes appear.
const maxFragmentAge = 250 * time.Millisecond

// ChangedDir returns a directory for the response to a change of some names in it. Of a split one, it
// reads only their fragments, and those that it has not read for a moment.
func (res *Resolver) ChangedDir(ctx context.Context, id object.InodeID, names ...string) (*object.Inode, error) {
	dir, err := res.Coord.GetAttr(ctx, id)
	if err != nil || dir.Split == nil {
		return dir, err
	}
	return res.sum(ctx, dir, func(fragment object.InodeID) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return res.Coord.FragmentOf(id, name) == fragment })
	})
}

func (res *Resolver) sum(ctx context.Context, dir *object.Inode, mayBeOld func(object.InodeID) bool) (*object.Inode, error) {
	res.Coord.LearnSplit(dir.ID, dir.Split)
	read := func(id object.InodeID) (*object.Inode, error) {
		now := time.Now()
		if f, ok := res.fragments.Get(id); ok && now.Sub(f.read) < maxFragmentAge && mayBeOld(id) {
			return f.Inode, nil
		}
		f, err := res.Coord.GetAttr(ctx, id)
		if err == nil {
			res.Coord.LearnSplit(id, f.Split)
			res.fragments.Add(id, recentInode{f, now})
		}
		return f, err
	}
	fragments, err := txn.ReadFragments(dir, read)
	if object.IsKind(err, object.KindStale) { // the directory is being removed, or has lost a fragment
		if err = res.Coord.RepairFragments(ctx, dir.ID); err == nil {
			fragments, err = txn.ReadFragments(dir, read)
		}
	}
	if err != nil {
		return nil, err
	}
	return namespace.WithFragments(dir, fragments), nil
}

// sumEntries is WithFragments for the split directories among entries.
func (res *Resolver) sumEntries(ctx context.Context, entries []object.DirEntry) error {
	for i, e := range entries {
		whole, err := res.WithFragments(ctx, e.Attr, nil)
		if err == nil {
			entries[i].Attr = whole
		} else if !object.IsKind(err, object.KindStale) { // one that is being removed stays as it was read
			return err
		}
	}
	return nil
}
