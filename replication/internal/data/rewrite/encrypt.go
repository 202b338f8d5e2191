package rewrite

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what a walk does for a directory that has moved into an encrypted bucket.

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
	state := rw.Cluster.State()
	if state.IsReadOnly(root) { // that may last for good, and a walk makes all snapshots wide
		rw.Log.Warn("a directory that has moved into an encrypted bucket may stay unencrypted, because that was demoted", "dir", w.Dir)
		w.Encrypt = false
	}
	return w.Encrypt && state.Encrypts(root), err
}

// encrypt encrypts a file. One that is being written, or cannot be read, is left to the next pass.
func (rw *Rewriter) encrypt(ctx context.Context, w *namespace.Rewrite, o types.Object) error {
	w.Progress.Changed++
	err := rw.Content.EncryptFile(ctx, txn.Mutation{}, o.Inode.ID)
	if !object.IsKind(err, object.KindConflict) && !object.IsKind(err, object.KindCorrupt) {
		return types.IgnoreStale(err)
	}
	if w.Progress.Pass == maxWalkPasses {
		rw.Log.Warn("a file that has moved into an encrypted bucket stays unencrypted: copy it onto itself", "dir", w.Dir, "path", o.Key, "err", err)
	}
	return nil
}
