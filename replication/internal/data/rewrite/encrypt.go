package rewrite

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file encrypts what has moved into an encrypted bucket. See ../content/DESIGN.md, "Files that enter
// an encrypted bucket".

// followBucket adopts the settings that the directory's bucket has now, since encrypting may take long.
func (rw *Rewriter) followBucket(ctx context.Context, w *namespace.Rewrite) (encrypts bool, _ error) {
	root, err := rw.Listing.Paths.BucketRoot(ctx, w.Dir)
	if err != nil {
		return false, types.IgnoreStale(err)
	}
	bucket, err := rw.Coord.GetAttr(ctx, root)
	if err != nil {
		return false, types.IgnoreStale(err)
	}
	w.Scheme, w.Bucket = bucket.Scheme, root
	err = rw.Coord.ConfirmSettings(ctx)
	return rw.Cluster.Encrypts(root), err
}

// encryptQueued encrypts a file of the queue, if one of its buckets asks for that.
func (rw *Rewriter) encryptQueued(ctx context.Context, id object.InodeID) error {
	if err := rw.Coord.ConfirmSettingsIn(ctx, id.Partition()); err != nil {
		return err
	}
	file, err := rw.Coord.GetAttr(ctx, id)
	if err == nil && (file.SSE != nil || rw.Cluster.IsInEncryptedBucket(file)) { // once begun, it is completed
		err = rw.Content.EncryptInPlace(ctx, id)
	}
	return types.IgnoreStale(err)
}
