package paths

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// LocateVersioned is where a name of a directory stands in a bucket that keeps versions; nil in all others.
func (res *Resolver) LocateVersioned(ctx context.Context, dir object.InodeID, name string) (*Location, error) {
	if s := res.Cluster.State(); s == nil || len(s.Versioned) == 0 || dir == object.RootInode {
		return nil, nil
	}
	return res.LocateName(ctx, dir, name, func(root object.InodeID) bool { return res.Cluster.Versioning(root) != nil })
}

// LocateName is where a name of a directory stands, if its bucket is one that is asked for; else nil.
func (res *Resolver) LocateName(ctx context.Context, dir object.InodeID, name string, wanted func(root object.InodeID) bool) (*Location, error) {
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
		above, err := res.DirName(ctx, i.Parent, p.Bucket)
		if err != nil {
			return nil, err
		}
		p.Bucket, p.Key = i.Parent, above+"/"+p.Key
	}
	return nil, object.Errorf(object.KindCorrupt, "the directories above inode %s go in a circle: run the checker", dir)
}

// BucketRoot is the root directory of the bucket that a directory stands in now. (Where it counts may lag behind a rename.)
func (res *Resolver) BucketRoot(ctx context.Context, dir object.InodeID) (object.InodeID, error) {
	for range object.MaxPath {
		i, err := res.Coord.GetAttr(ctx, dir)
		if err != nil || i.Parent == object.RootInode || i.Parent == 0 {
			return dir, err
		}
		dir = i.Parent
	}
	return 0, object.Errorf(object.KindCorrupt, "the directories above inode %s go in a circle: run the checker", dir)
}

// DirName is the name of a directory in the one above it. Nothing leads there from below, so the first time it is looked for.
func (res *Resolver) DirName(ctx context.Context, parent, dir object.InodeID) (string, error) {
	if name, known := res.names.Get(dir); known {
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
			return "", coord.Again(object.Errorf(object.KindConflict, "a directory was renamed meanwhile"))
		}
		cursor = next
	}
}
