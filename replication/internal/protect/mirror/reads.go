package mirror

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides which reads go to a target's base. In a cluster without read-only buckets, that
// takes no request.

// ShownIn returns the snapshot that readers of a bucket get, or nil if they get the bucket as it is.
func (svc *Service) ShownIn(ctx context.Context, bucket string) (*snapshots.Tree, error) {
	if s := svc.Cluster.State(); s != nil {
		for _, b := range s.ReadOnly {
			if b.Name == bucket {
				return svc.shown(ctx, &record{Bucket: b.Root, Name: b.Name})
			}
		}
	}
	return nil, nil
}

func (svc *Service) shown(ctx context.Context, m *record) (*snapshots.Tree, error) {
	if err := svc.reload(ctx, m); err != nil || !m.State.ShowsBase() {
		return nil, err
	}
	return svc.base(m), nil
}

// Shown is an inode as a target's base has it.
type Shown struct {
	snapshots.Inodes
	Attr *object.Inode
	// Gone means that the bucket itself no longer has it under any name.
	Gone bool
}

// ShownInode returns an inode of a target, or nil if readers get it as it is. That includes a file that
// stays open after the base has lost it. One that is yet to appear is KindStale.
func (svc *Service) ShownInode(ctx context.Context, id object.InodeID) (*Shown, error) {
	s := svc.Cluster.State()
	if s == nil || len(s.ReadOnly) == 0 || id == object.RootInode {
		return nil, nil
	}
	live, err := svc.Coord.GetAttr(ctx, id)
	if err := types.IgnoreStale(err); err != nil {
		return nil, err
	}
	for _, b := range s.ReadOnly {
		if live != nil && !live.IsIn(b.Root) {
			continue
		}
		base, err := svc.shown(ctx, &record{Bucket: b.Root, Name: b.Name})
		if err != nil {
			return nil, err
		} else if base == nil {
			continue
		}
		found := &Shown{Inodes: snapshots.Inodes{Tree: base}, Gone: live == nil || live.Nlink == 0}
		switch found.Attr, err = found.GetAttr(ctx, id); {
		case err != nil:
			return nil, err
		case found.Attr != nil:
			if id == b.Root && live != nil { // the settings are not the point's
				found.Attr.Xattrs = namespace.WithSettingsOf(found.Attr.Xattrs, live.Xattrs)
				found.Attr.Meta = live.Meta
			}
			return found, nil
		case !found.Gone:
			return nil, object.Errorf(object.KindStale, "inode %s does not exist", id)
		}
	}
	return nil, nil
}

// OpenShown returns a reader of a file of a base. If the bucket still has that content, the reader pins it,
// and so outlasts the base's snapshot.
func (svc *Service) OpenShown(ctx context.Context, base *snapshots.Tree, n *object.Inode) (*content.Reader, error) {
	if !n.Content.IsZero() {
		r, err := svc.Content.OpenInode(ctx, n.ID)
		if err == nil && r.Inode().Version == n.Version && r.Inode().Nlink > 0 {
			return content.DescribedAs(r, n), nil
		} else if err == nil {
			r.Close()
		}
	}
	return snapshots.Inodes{Tree: base}.OpenInode(ctx, n)
}
