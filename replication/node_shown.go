package replication

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/mirror"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/history"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Readers of a mirror's target get its last complete point. The node's reads choose with these functions.

// byKey calls shown with the snapshot that a bucket shows, or live if it shows none.
func byKey[T any](ctx context.Context, n *Node, bucket string, shown func(*snapshots.Tree) (T, error), live func() (T, error)) (none T, _ error) {
	base, err := n.mirrors.ShownIn(ctx, bucket)
	if err != nil {
		return none, err
	} else if base != nil {
		return shown(base)
	}
	return live()
}

// byID is byKey for an inode.
func byID[T any](ctx context.Context, n *Node, id object.InodeID, shown func(*mirror.Shown) (T, error), live func() (T, error)) (none T, _ error) {
	found, err := n.mirrors.ShownInode(ctx, id)
	if err != nil {
		return none, err
	} else if found != nil {
		return shown(found)
	}
	return live()
}

// readDirPage is a method of paths.Resolver that reads a page of a directory.
type readDirPage func() ([]object.DirEntry, string, error)

func (n *Node) readDir(ctx context.Context, dir object.InodeID, cursor string, limit int, how snapshots.Shadowed, live readDirPage) ([]object.DirEntry, string, error) {
	found, err := n.mirrors.ShownInode(ctx, dir)
	if err != nil {
		return nil, "", err
	} else if found != nil {
		return found.ReadDirOf(ctx, found.Attr, cursor, limit, how)
	}
	return live()
}

// shownVersions is history.Service.Shown.
func (n *Node) shownVersions(ctx context.Context, bucket string) (history.Stored, error) {
	return byKey(ctx, n, bucket, func(base *snapshots.Tree) (history.Stored, error) { return base, nil }, func() (history.Stored, error) { return nil, nil })
}

// openShown is OpenVersion in a target.
func (n *Node) openShown(ctx context.Context, base *snapshots.Tree, key, id string) (*Reader, error) {
	o, err := base.AtVersion(id).Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	return n.mirrors.OpenShown(ctx, base, o.Inode)
}

// showLabels gives the inodes of a target the labels that they have in its point, which may have files that
// the bucket itself has lost.
func (n *Node) showLabels(ctx context.Context, inos []object.InodeID, found map[object.InodeID]Label) error {
	for _, id := range inos {
		l, ok := found[id]
		if ok && (l.Inode.Nlink > 0 || !n.IsReadOnly(l.Inode.Home())) {
			continue
		}
		shown, err := n.mirrors.ShownInode(ctx, id)
		if err := types.IgnoreStale(err); err != nil {
			return err
		}
		if shown != nil && shown.Gone {
			found[id] = Label{Inode: shown.Attr, Marks: new(n.LabelMarks())}
		}
	}
	return nil
}

// onlyShown reports whether each of these inodes exists, if only in a target's point.
func (n *Node) onlyShown(ctx context.Context, inos []object.InodeID) bool {
	return len(n.cluster.State().ReadOnly) > 0 && !slices.ContainsFunc(inos, func(id object.InodeID) bool {
		_, err := n.GetAttr(WithoutRecall(ctx), id)
		return err != nil
	})
}

// shownPage is Delegate for a directory of a target, which is never delegated.
func (n *Node) shownPage(ctx context.Context, dir *mirror.Shown, req DelegationRequest) (*DelegationPage, error) {
	entries, next, err := dir.ReadDirOf(ctx, dir.Attr, string(req.Cursor), req.Limit, snapshots.AliasShadowed)
	if err != nil {
		return nil, err
	}
	return n.delegations.PlainPage(dir.Attr, entries, next), nil
}
