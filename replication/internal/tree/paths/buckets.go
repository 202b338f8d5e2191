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

// MetaCreator is the key for types.Bucket.Creator.
const MetaCreator = "bucketdb-creator"

// AsBucket describes the bucket whose root directory is ino, without its quota.
func AsBucket(name string, ino *object.Inode) types.Bucket {
	return types.Bucket{Name: name, Root: ino.ID, Owner: ino.Meta[MetaOwner], Creator: ino.Meta[MetaCreator], Scheme: ino.Scheme,
		Compression: content.CompressionOf(ino), Created: time.Unix(0, ino.Btime), Xattrs: ino.Xattrs}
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
	roots := *res
	roots.ignoresFragments = true
	for cursor := ""; ; {
		entries, next, err := roots.ReadDir(ctx, object.RootInode, cursor, types.MaxListLimit, true)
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
