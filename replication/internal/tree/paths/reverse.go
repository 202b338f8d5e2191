package paths

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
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
	in, err := res.keyOfDir(txn.PassClaims(ctx), dir, wanted)
	if in == nil {
		return nil, err
	}
	return &Location{Bucket: in.bucket, Key: in.prefix + name, Parent: in.dir(), Dir: res.Coord.FragmentOf(dir, name), Name: name,
		Ancestors: in.ancestors}, nil
}

// BucketRoot returns the root of the bucket that contains dir now. Unlike ChargedBucket, it does
// not lag behind renames.
func (res *Resolver) BucketRoot(ctx context.Context, dir object.InodeID) (object.InodeID, error) {
	for range object.MaxPath {
		i, err := res.Coord.DirAtRest(ctx, dir, nil)
		if err != nil || i.Parent == object.RootInode || i.Parent == 0 {
			return dir, err
		}
		dir = i.Parent
	}
	return 0, errCycleAbove(dir)
}

func errCycleAbove(dir object.InodeID) error {
	return object.Errorf(object.KindCorrupt, "the ancestors of inode %s form a cycle: run \"bucketdb cluster check\"", dir)
}

// HoldsVersions reports whether a directory is its bucket's VersionsDir, or is below that.
func (res *Resolver) HoldsVersions(ctx context.Context, dir *object.Inode) (bool, error) {
	if dir.Parent == object.RootInode || dir.Parent == 0 {
		return false, nil
	}
	for range object.MaxPath {
		parent, err := res.Coord.DirAtRest(ctx, dir.Parent, nil)
		if err != nil {
			return false, err
		}
		if parent.Parent == object.RootInode {
			hidden, err := res.WithVersions().Subdir(ctx, parent.ID, VersionsDir)
			return hidden == dir.ID, err
		}
		dir = parent
	}
	return false, errCycleAbove(dir.ID)
}

// DirName returns the name of dir in parent.
func (res *Resolver) DirName(ctx context.Context, parent, dir object.InodeID) (string, error) {
	s, err := res.stepTo(txn.PassClaims(ctx), parent, dir)
	return s.name, err
}

// stepTo finds the name of dir in parent. Inodes do not store their names, so a cache miss scans the parent.
func (res *Resolver) stepTo(ctx context.Context, parent, dir object.InodeID) (step, error) {
	name, cached := res.names.Get(dir)
	for scanned := false; ; cached, scanned = true, true {
		if cached {
			if sub, err := res.subdir(ctx, parent, name); err != nil || sub.Inode == dir {
				return step{parent, name, sub}, err
			}
		}
		if scanned {
			return step{}, errConcurrentRename()
		}
		var err error
		if name, err = res.scanForName(ctx, parent, dir); err != nil {
			return step{}, err
		}
	}
}

func (res *Resolver) scanForName(ctx context.Context, parent, dir object.InodeID) (string, error) {
	for cursor := ""; ; {
		// No queued call renames a directory, and two mounts must not wait for each other's batches.
		entries, next, err := res.IgnoringClaims().ReadPage(ctx, parent, cursor, types.MaxListLimit, false, false)
		if err != nil {
			return "", err
		}
		for _, e := range entries {
			if e.Type == object.TypeDirectory { // a walk asks for the siblings next
				res.names.Add(e.Inode, e.Name)
			}
		}
		if i := slices.IndexFunc(entries, func(e object.DirEntry) bool { return e.Inode == dir }); i >= 0 {
			res.names.Add(dir, entries[i].Name)
			return entries[i].Name, nil
		}
		if next == "" {
			return "", errConcurrentRename()
		}
		cursor = next
	}
}

// DescribeFile returns BUCKET/KEY for one of a file's names, for a message. If the file's path hints do
// not lead to it, it says what is known.
func (res *Resolver) DescribeFile(ctx context.Context, file object.InodeID) string {
	var hints []object.Spot
	_ = res.Coord.InView(ctx, file.Partition(), func(v *namespace.View) (err error) { // the ID has to do
		hints, err = v.Hints(file)
		return err
	})
	text := fmt.Sprintf("inode %s, whose name is not known", file)
	for _, at := range hints {
		l, _ := res.LocateName(ctx, at.Dir, at.Name, func(object.InodeID) bool { return true })
		if l == nil || strings.HasPrefix(l.Key, VersionsDir) {
			continue
		}
		name := res.LocalBucketName(l.Bucket) + "/" + l.Key
		if e, _ := res.Entry(txn.PassClaims(ctx), at.Dir, at.Name, false, nil); e != nil && e.Inode == file {
			return name
		}
		text = fmt.Sprintf("inode %s, which was at %s", file, name)
	}
	return text
}
