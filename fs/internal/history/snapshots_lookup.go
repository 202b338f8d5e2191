package history

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// FindRoot returns the .snapshots of a directory. It has the permissions of the bucket's root. old is
// the node that the frontend has for it, or nil.
func (s *Snapshots) FindRoot(caller context.Context, dir object.InodeID, old *Node) (*Node, error) {
	ctx, done := s.Ops.Begin(caller)
	defer done()
	name, root, err := s.bucketAt(ctx, dir)
	if err != nil {
		return nil, err
	}
	b := &snapshotBucket{name: name}
	if old != nil && old.bucket.name == name {
		b = old.bucket
	}
	l, err := s.list(ctx, b)
	switch {
	case object.IsKind(err, object.KindPermission), err == nil && len(l.all) == 0:
		return nil, cluster.ErrNoEntry
	case err != nil:
		return nil, err
	}
	inode, newest := *root, l.all[len(l.all)-1].Created.UnixNano()
	inode.Nlink, inode.Mtime, inode.Ctime = uint32(2+len(l.all)), newest, newest
	return &Node{bucket: b, Inode: &inode, Parent: uint64(root.ID)}, nil
}

// bucketAt returns the name and inode of the bucket whose root is dir, or cluster.ErrNoEntry.
func (s *Snapshots) bucketAt(ctx context.Context, dir object.InodeID) (string, *object.Inode, error) {
	name := s.Bucket
	if name == "" {
		_, below := s.Inodes.Path(dir, object.RootInode)
		name = strings.TrimSuffix(below, "/")
	}
	if dir == object.RootInode || strings.Contains(name, "/") || s.Bucket != "" && dir != s.Root {
		return "", nil, cluster.ErrNoEntry
	}
	if name != "" {
		n, err := s.Live.Lookup(ctx, object.RootInode, name)
		if err == nil && n.ID == dir || err != nil && !cluster.IsMissing(err) {
			return name, n, err
		}
	}
	for cursor := ""; ; { // the directory has moved since the frontend looked it up
		buckets, next, err := s.Live.ReadDir(ctx, object.RootInode, cursor, 1000, false)
		if err != nil {
			return "", nil, err
		}
		if i := slices.IndexFunc(buckets, func(e object.DirEntry) bool { return e.Inode == dir }); i >= 0 {
			n, err := s.Live.GetAttr(ctx, dir)
			return buckets[i].Name, n, err
		}
		if cursor = next; cursor == "" {
			return "", nil, cluster.ErrNoEntry
		}
	}
}

// Lookup resolves a name in a node. known returns the node that the frontend has for the name, or
// nil; in .snapshots itself it gets the snapshot's ID, since names are reused, and otherwise 0.
func (s *Snapshots) Lookup(caller context.Context, dir *Node, name string, known func(snapshot uint64) *Node) (*Node, error) {
	ctx, done := s.Ops.Begin(caller)
	defer done()
	switch {
	case len(name) > object.MaxName:
		return nil, syscall.ENAMETOOLONG
	case dir == nil:
		return nil, ErrDeleted
	case dir.tree == nil:
		return s.findSnapshot(ctx, dir, name, known)
	}
	return s.findEntry(ctx, dir, name, known)
}

// findSnapshot returns the root of the snapshot that has a name now.
func (s *Snapshots) findSnapshot(ctx context.Context, dir *Node, name string, known func(snapshot uint64) *Node) (*Node, error) {
	l, err := s.list(ctx, dir.bucket)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(l.all, func(one api.Snapshot) bool { return one.Name == name })
	if i < 0 {
		return nil, cluster.ErrNoEntry
	}
	if n := known(l.all[i].ID); n != nil && n.bucket == dir.bucket {
		return n, nil
	}
	tree := &snapshotTree{s.Source.SnapshotReader(dir.bucket.name, l.all[i]), inodeMask(dir.Inode.ID, l.all[i].ID)}
	root, err := tree.GetAttr(ctx, "")
	if cluster.IsGone(err) {
		err = cluster.ErrNoEntry
	}
	return &Node{bucket: dir.bucket, tree: tree, Inode: root, Parent: dir.Ino()}, err
}

// findEntry resolves a name, which may be an alias, in a directory of a snapshot.
func (s *Snapshots) findEntry(ctx context.Context, dir *Node, name string, known func(snapshot uint64) *Node) (*Node, error) {
	if _, err := s.Validity(ctx, dir); err != nil {
		return nil, err
	}
	if n := known(0); n != nil && n.tree == dir.tree {
		return n, nil
	}
	inode, err := dir.tree.Lookup(ctx, dir.key, name)
	if object.IsKind(err, object.KindNotFound) {
		name, inode, err = dir.resolveAlias(ctx, name)
	}
	if err != nil {
		return nil, err
	}
	return dir.Child(name, inode), nil
}

// resolveAlias returns the real name and the inode of the entry that an alias stands for.
func (n *Node) resolveAlias(ctx context.Context, alias string) (name string, inode *object.Inode, err error) {
	name, partial, ok := escape.AliasStem(alias)
	if !ok {
		return "", nil, cluster.ErrNoEntry
	}
	if partial {
		if name, err = n.completeStem(ctx, name, alias); err != nil {
			return "", nil, err
		}
	}
	switch {
	case name != "" && alias == escape.Alias(name, false):
		inode, err = n.tree.GetAttr(ctx, n.key+name)
	case !cluster.IsLegalName(name) && alias == escape.Alias(name, true):
		inode, err = n.tree.GetAttr(ctx, n.key+name+"/")
	default:
		err = cluster.ErrNoEntry
	}
	return name, inode, err
}

// completeStem finds the name that begins with stem and has the given alias.
func (n *Node) completeStem(ctx context.Context, stem, alias string) (string, error) {
	for cursor := stem[:len(stem)-1]; cursor != ""; { // a cursor is the name after which a page begins
		entries, next, err := n.tree.ReadDir(ctx, n.key, cursor, 16)
		if err != nil {
			return "", err
		}
		for _, e := range entries {
			if escape.Alias(e.Name, e.Type == object.TypeDirectory) == alias {
				return e.Name, nil
			}
			if e.Name > stem && !strings.HasPrefix(e.Name, stem) {
				return "", cluster.ErrNoEntry
			}
		}
		cursor = next
	}
	return "", cluster.ErrNoEntry
}
