package paths

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Buckets are the subdirectories of the root directory, which lives in the control group.

// MetaOwner is the metadata key under which a bucket's root directory stores the owner.
const MetaOwner = "bucketdb-owner"

// AsBucket describes the bucket whose root directory is ino, without its quota.
func AsBucket(name string, ino *object.Inode) types.Bucket {
	return types.Bucket{Name: name, Root: ino.ID, Owner: ino.Meta[MetaOwner], Scheme: ino.Scheme, Compression: content.CompressionOf(ino), Created: time.Unix(0, ino.Btime), Xattrs: ino.Xattrs}
}

// Bucket describes one bucket.
func (res *Resolver) Bucket(ctx context.Context, name string) (types.Bucket, error) {
	ino, err := RejectDangling(res.Lookup(ctx, object.RootInode, name))
	if object.IsKind(err, object.KindNotFound) {
		err = object.Errorf(object.KindBucketNotFound, "there is no bucket %s: create it first", name)
	}
	if err != nil {
		return types.Bucket{}, object.WithOp(err, "bucket", name, "")
	}
	b := AsBucket(name, ino)
	b.Quota = res.Cluster.Quota(b.Root)
	return b, nil
}

// Buckets lists all buckets in name order, without their Xattrs.
func (res *Resolver) Buckets(ctx context.Context) ([]types.Bucket, error) {
	var list []types.Bucket
	for cursor := ""; ; {
		entries, next, err := res.ReadDir(ctx, object.RootInode, cursor, types.MaxListLimit, true)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			b := AsBucket(e.Name, e.Attr)
			b.Quota = res.Cluster.Quota(b.Root)
			b.Xattrs = nil // too large in total
			list = append(list, b)
		}
		if next == "" {
			return list, nil
		}
		cursor = next
	}
}

// Lookup returns the inode under a name, preferring a directory to a file of the same name. It
// returns KindNotFound if there is none, and KindStale if dir was deleted. For a dangling name it
// returns a record with only an ID and a type, because the kernel must look a name up to remove it.
func (res *Resolver) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	var (
		ino      *object.Inode
		dangling danglingDetector
	)
	err := res.Coord.Retry(ctx, func() error {
		_, file, sub, err := res.MountEntry(ctx, dir, name)
		if err != nil {
			return err
		}
		e := sub
		if e == nil {
			e = file
		}
		if e == nil {
			return object.Errorf(object.KindNotFound, "no such file or directory")
		}
		ino, err = res.Coord.GetAttr(ctx, e.Inode)
		if object.IsKind(err, object.KindStale) || err == nil && ino.Nlink == 0 {
			err = dangling.again(e.Inode, types.ErrNoObject()) // unlinked between the two reads
		}
		if object.IsKind(err, object.KindCorrupt) && dangling.ino == e.Inode {
			ino, err = &object.Inode{ID: e.Inode, Type: e.Type}, nil
		}
		return err
	})
	return ino, err
}

// RejectDangling passes on a result of Lookup, turning a dangling name into KindCorrupt.
func RejectDangling(ino *object.Inode, err error) (*object.Inode, error) {
	if err == nil && ino.Nlink == 0 {
		return nil, ErrDangling(ino.ID)
	}
	return ino, err
}

// Resolve returns the inode at a path in a bucket; "" is the root. It does not follow symlinks.
func (res *Resolver) Resolve(ctx context.Context, bucket, path string) (*object.Inode, error) {
	p, err := res.Locate(ctx, bucket, path)
	if err != nil {
		return nil, err
	}
	if !p.Found() {
		return nil, object.Errorf(object.KindNotFound, "no such file or directory")
	}
	if p.Name == "" {
		return res.Coord.GetAttr(ctx, p.Dir)
	}
	return RejectDangling(res.Lookup(ctx, p.Dir, p.Name))
}
