package snapshots

import (
	"context"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A snapshot has the fragments of a split directory as it has any directory, and the Split that said
// at that instant which of them had a name.

// cutFragments is a paths.FragmentReader for a snapshot.
type cutFragments struct {
	tree *Tree
	ctx  context.Context

	mu      sync.Mutex // serializes foreign
	foreign func(*object.Inode)
}

// Inode implements paths.FragmentReader.
func (c *cutFragments) Inode(id object.InodeID) (n *object.Inode, err error) {
	isForeign := false
	err = c.tree.inCut(c.ctx, id.Partition(), func(cut *namespace.CutView) (err error) {
		n, isForeign, err = cut.Inode(id)
		return err
	})
	if err == nil && n == nil {
		return nil, errDangling(id)
	}
	if err == nil && isForeign {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.foreign(n)
	}
	return n, err
}

// Entries implements paths.FragmentReader.
func (c *cutFragments) Entries(fragment object.InodeID, from, to string, limit int) (list []paths.StoredEntry, err error) {
	err = c.tree.inCut(c.ctx, fragment.Partition(), func(cut *namespace.CutView) error {
		entries, err := cut.ReadRange(fragment, from, to, limit)
		for _, e := range entries {
			list = append(list, paths.StoredEntry{DirEntry: e, Stored: listing.StoredName(e), Fragment: fragment})
		}
		return err
	})
	return list, err
}

// mergeFragments reads the entries of a split directory, without Attr, and reports its foreign fragments.
func (t *Tree) mergeFragments(
	ctx context.Context, dir *object.Inode, from string, limit int, foreign func(*object.Inode),
) ([]object.DirEntry, error) {
	merged, _, err := paths.Merge(dir, paths.Names{From: from, Limit: limit}, &cutFragments{tree: t, ctx: ctx, foreign: foreign})
	list := make([]object.DirEntry, len(merged))
	for i, e := range merged {
		list[i] = e.DirEntry
	}
	return list, err
}

// withFragments is paths.Resolver.WithFragments for an inode of the snapshot.
func (t *Tree) withFragments(ctx context.Context, n *object.Inode, err error) (*object.Inode, error) {
	if err != nil || n == nil || n.Split == nil {
		return n, err
	}
	fragments, err := txn.ReadFragments(n, func(id object.InodeID) (*object.Inode, error) { return t.inode(ctx, id) })
	if err != nil {
		return nil, err
	}
	return namespace.WithFragments(n, fragments), nil
}
