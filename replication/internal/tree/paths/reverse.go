package paths

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// LocateVersioned is LocateName for buckets that have, or once had, versioning enabled.
func (res *Resolver) LocateVersioned(ctx context.Context, dir object.InodeID, name string) (*Location, error) {
	if err := res.Coord.ConfirmSettingsIn(ctx, dir.Partition()); err != nil {
		return nil, err
	}
	if s := res.Cluster.State(); s == nil || len(s.Versioned) == 0 || dir == object.RootInode {
		return nil, nil
	}
	return res.LocateName(ctx, dir, name, func(root object.InodeID) bool { return res.Cluster.Versioning(root) != nil })
}

// LocateName returns the location, with its key, of a name in dir. It returns nil unless wanted
// accepts the bucket.
func (res *Resolver) LocateName(
	ctx context.Context, dir object.InodeID, name string, wanted func(root object.InodeID) bool,
) (*Location, error) {
	if dir == object.RootInode {
		return nil, nil
	}
	root, err := res.BucketRoot(ctx, dir)
	if err != nil || !wanted(root) {
		return nil, err
	}
	p := &Location{Dir: dir, Name: name, Key: name, Bucket: dir}
	for range object.MaxPath {
		if p.Bucket == root {
			return p, nil
		}
		i, err := res.Coord.GetAttr(ctx, p.Bucket)
		if err != nil {
			return nil, err
		}
		parentName, err := res.DirName(ctx, i.Parent, p.Bucket)
		if err != nil {
			return nil, err
		}
		p.Bucket, p.Key = i.Parent, parentName+"/"+p.Key
	}
	return nil, object.Errorf(object.KindCorrupt, "the ancestors of inode %s form a cycle: run \"bucketdb cluster check\"", dir)
}

// BucketRoot returns the root of the bucket that contains dir now. Unlike ChargedBucket, it does
// not lag behind renames.
func (res *Resolver) BucketRoot(ctx context.Context, dir object.InodeID) (object.InodeID, error) {
	for range object.MaxPath {
		i, err := res.Coord.GetAttr(ctx, dir)
		if err != nil || i.Parent == object.RootInode || i.Parent == 0 {
			return dir, err
		}
		dir = i.Parent
	}
	return 0, object.Errorf(object.KindCorrupt, "the ancestors of inode %s form a cycle: run \"bucketdb cluster check\"", dir)
}

// DirName returns the name of dir in parent. Inodes do not store their names, so a cache miss scans
// the parent.
func (res *Resolver) DirName(ctx context.Context, parent, dir object.InodeID) (string, error) {
	if name, cached := res.names.Get(dir); cached {
		if now, err := res.Subdir(ctx, parent, name); err != nil || now == dir {
			return name, err
		}
	}
	for cursor := ""; ; {
		entries, next, err := res.ReadDir(ctx, parent, cursor, types.MaxListLimit, false)
		if err != nil {
			return "", err
		}
		for _, e := range entries {
			if e.Inode != dir {
				continue
			}
			res.names.Add(dir, e.Name)
			return e.Name, nil
		}
		if next == "" {
			return "", coord.Again(object.Errorf(object.KindConflict, "a directory was renamed concurrently"))
		}
		cursor = next
	}
}
