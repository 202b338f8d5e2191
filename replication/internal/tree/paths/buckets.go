package paths

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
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
	ino, err := RejectDangling(res.Lookup(txn.PassClaims(ctx), object.RootInode, name))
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
	err := res.EachBucket(ctx, func(b types.Bucket) {
		b.Xattrs = nil // too large in total
		list = append(list, b)
	})
	if err != nil {
		return nil, err
	}
	return list, nil
}

// EachBucket calls visit for all buckets, by name.
func (res *Resolver) EachBucket(ctx context.Context, visit func(types.Bucket)) error {
	roots := *res
	roots.ignoresFragments = true
	for cursor := ""; ; {
		entries, next, err := roots.ReadDir(txn.PassClaims(ctx), object.RootInode, cursor, types.MaxListLimit, true)
		if err != nil {
			return err
		}
		for _, e := range entries {
			b := AsBucket(e.Name, e.Attr)
			b.Quota = res.Cluster.Quota(b.Root)
			visit(b)
		}
		if next == "" {
			return nil
		}
		cursor = next
	}
}
