package snapshots

import (
	"context"
	"errors"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// firstVisible is where a directory's names begin after that of the noncurrent versions.
const firstVisible = paths.VersionsDir + "/\x00"

// state is one side of a comparison: a snapshot, or the bucket as it is. It reads by inode ID, and shows
// the directory of noncurrent versions.
type state interface {
	// snapshotID is 0 for the bucket as it is.
	snapshotID() uint64
	// list is a listing.DirReader, and names one that sets no Attr.
	list(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error)
	names(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error)
	// lookup returns the inode under a stored name, or 0.
	lookup(ctx context.Context, dir object.InodeID, stored string) (object.InodeID, error)
	// hinted returns an inode's record, or nil.
	hinted(ctx context.Context, id object.InodeID) (*namespace.HintedInode, error)
	withFragments(ctx context.Context, n *object.Inode, err error) (*object.Inode, error)
	open(ctx context.Context, n *object.Inode) (*content.Reader, error)
}

// attrIn returns an inode as clients see it, or nil.
func attrIn(ctx context.Context, s state, id object.InodeID) (*object.Inode, error) {
	n, err := s.hinted(ctx, id)
	if n == nil {
		return nil, err
	}
	return s.withFragments(ctx, n.Inode, nil)
}

// entryIn returns the entry with a stored name, or nil.
func entryIn(ctx context.Context, s state, dir object.InodeID, stored string) (*object.DirEntry, error) {
	id, err := s.lookup(ctx, dir, stored)
	if id == 0 {
		return nil, err
	}
	name, isDir := strings.CutSuffix(stored, "/")
	e := &object.DirEntry{Dentry: object.Dentry{Name: name, Inode: id, Type: object.TypeRegular}}
	if e.Attr, err = attrIn(ctx, s, id); e.Attr != nil {
		e.Type = e.Attr.Type
	} else if isDir {
		e.Type = object.TypeDirectory
	}
	return e, err
}

func (t *Tree) snapshotID() uint64 { return t.info.ID }

func (t *Tree) list(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error) {
	return t.allEntries(ctx, dir, from, limit, func(*object.Inode) {})
}

func (t *Tree) names(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error) {
	return t.dentries(ctx, dir, from, limit, func(*object.Inode) {})
}

func (t *Tree) hinted(ctx context.Context, id object.InodeID) (n *namespace.HintedInode, err error) {
	err = t.inCut(ctx, id.Partition(), func(cut *namespace.CutView) (err error) {
		n, err = cut.HintedInode(id)
		return err
	})
	if errors.Is(err, errNoCut) && id.Partition() != t.info.Root.Partition() {
		return nil, nil // the partition may be younger than the snapshot
	}
	return n, err
}

func (t *Tree) open(ctx context.Context, n *object.Inode) (*content.Reader, error) {
	return t.svc.Content.OpenInSnapshot(ctx, t.ref(), n)
}

// live is the state of the buckets as they are.
type live struct{ *Service }

func (live) snapshotID() uint64 { return 0 }

func (l live) list(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error) {
	_, list, _, err := l.Paths.WithVersions().ReadEntries(ctx, nil, dir, paths.Names{From: from, Limit: limit}, true, false)
	return list, err
}

func (l live) names(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error) {
	_, list, _, err := l.Paths.WithVersions().ReadEntries(ctx, nil, dir, paths.Names{From: from, Limit: limit}, false, false)
	return list, types.IgnoreStale(err)
}

func (l live) lookup(ctx context.Context, dir object.InodeID, stored string) (object.InodeID, error) {
	name, isDir := strings.CutSuffix(stored, "/")
	e, sub, err := l.Paths.WithVersions().Entries(ctx, dir, name)
	if isDir {
		e = sub
	}
	if e == nil {
		return 0, types.IgnoreStale(err)
	}
	return e.Inode, err
}

func (l live) hinted(ctx context.Context, id object.InodeID) (n *namespace.HintedInode, err error) {
	err = l.Coord.InView(ctx, id.Partition(), func(v *namespace.View) (err error) {
		n, err = v.HintedInode(id)
		return err
	})
	return n, err
}

func (l live) withFragments(ctx context.Context, n *object.Inode, err error) (*object.Inode, error) {
	n, err = l.Paths.WithFragments(ctx, n, err)
	return n, types.IgnoreStale(err)
}

func (l live) open(ctx context.Context, n *object.Inode) (*content.Reader, error) {
	return l.Content.OpenInode(ctx, n.ID)
}
