package replication

import (
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/multipart"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenObject pins the current version of an object for reading.
func (n *Node) OpenObject(ctx context.Context, bucket, key string) (r *Reader, err error) {
	return n.OpenVersion(ctx, bucket, key, "")
}

// Stat describes an object.
func (n *Node) Stat(ctx context.Context, bucket, key string) (Object, error) {
	return n.StatVersion(ctx, bucket, key, "")
}

// Put stores a body under a key, atomically.
func (n *Node) Put(ctx context.Context, bucket, key string, body io.Reader, o PutOptions) (Object, error) {
	return n.objects.Put(ctx, mutationOf(ctx), bucket, key, body, o)
}

// Delete removes a key.
func (n *Node) Delete(ctx context.Context, bucket, key string, c Conditions) error {
	return n.objects.Delete(ctx, mutationOf(ctx), bucket, key, c)
}

// Listed is an object or a version for DeleteListed.
type Listed = types.Listed

// DeleteListed is as api.Client.DeleteListed, but reports for each item whether it was deleted. After an
// error, others may have been too.
func (n *Node) DeleteListed(ctx context.Context, bucket string, list []Listed) (deleted []bool, _ error) {
	return n.pipeline.DeleteListed(ctx, mutationOf(ctx), bucket, list)
}

// KeyVersion is an object or a version for DeleteKeys.
type KeyVersion = types.KeyVersion

// BulkOutcome is what DeleteKeys has done to one of them.
type BulkOutcome = types.BulkOutcome

// DeleteKeys is DeleteMarked or DeleteVersion for those of some items that can share their commits. Pass
// each whose outcome is zero to those afterwards.
func (n *Node) DeleteKeys(ctx context.Context, bucket string, keys []KeyVersion) []BulkOutcome {
	return n.pipeline.DeleteKeys(ctx, mutationOf(ctx), bucket, keys)
}

// LinkObject makes newKey a hard link to an object.
func (n *Node) LinkObject(ctx context.Context, bucket, key, newBucket, newKey string) error {
	return n.objects.LinkObject(ctx, mutationOf(ctx), bucket, key, newBucket, newKey)
}

// Copy copies an object by sharing its chunks.
func (n *Node) Copy(ctx context.Context, bucket, key, newBucket, newKey string, o CopyOptions) (Object, error) {
	mut := mutationOf(ctx)
	return byKey(ctx, n, bucket, func(base *SnapshotTree) (Object, error) {
		return n.objects.CopyFrom(ctx, mut, func() (*Reader, error) { return n.openShown(ctx, base, key, o.Version) }, key, newBucket, newKey, o)
	}, func() (Object, error) { return n.objects.Copy(ctx, mut, bucket, key, newBucket, newKey, o) })
}

// List returns a page of keys in byte order.
func (n *Node) List(ctx context.Context, bucket string, o ListOptions) (ListPage, error) {
	return readByKey(ctx, n, bucket, func(base *SnapshotTree) (ListPage, error) { return base.List(ctx, o) },
		func() (ListPage, error) { return n.listing.List(ctx, bucket, o) })
}

// CreateUpload begins a multipart upload.
func (n *Node) CreateUpload(ctx context.Context, bucket, key string, o PutOptions) (Upload, error) {
	return n.multipart.CreateUpload(ctx, mutationOf(ctx), bucket, key, o)
}

// Upload describes a multipart upload.
func (n *Node) Upload(ctx context.Context, bucket, key, upload string) (Upload, error) {
	return n.multipart.Upload(ctx, bucket, key, upload)
}

// PutPart stores or replaces a part. A size of -1 is unknown.
func (n *Node) PutPart(ctx context.Context, bucket, key, upload string, number int, body io.Reader, size int64) (Part, error) {
	return n.multipart.PutPart(ctx, mutationOf(ctx), bucket, key, upload, number, body, size)
}

// StorePart is PutPart with options.
func (n *Node) StorePart(ctx context.Context, bucket, key, upload string, number int, body io.Reader, o PartOptions) (Part, error) {
	return n.multipart.StorePart(ctx, mutationOf(ctx), bucket, key, upload, number, body, o)
}

// Parts lists up to limit parts after a part number.
func (n *Node) Parts(ctx context.Context, bucket, key, upload string, after, limit int) ([]Part, error) {
	return n.multipart.Parts(ctx, bucket, key, upload, after, limit)
}

// Uploads lists up to limit multipart uploads of a bucket after a key, or after the upload
// whose Cursor is given.
func (n *Node) Uploads(ctx context.Context, bucket, prefix, after string, limit int) ([]Upload, error) {
	return n.multipart.Uploads(ctx, bucket, prefix, after, limit)
}

// CompleteUpload creates the object from the given parts.
func (n *Node) CompleteUpload(ctx context.Context, bucket, key, upload string, parts []Part, c Conditions, seal ...func(*object.Inode)) (Object, error) {
	return n.multipart.CompleteUpload(ctx, mutationOf(ctx), bucket, key, upload, parts, c, seal...)
}

// CompleteSparseUpload is CompleteUpload for a file of the given size with holes. The parts hold its
// ascending ranges of data back to back.
func (n *Node) CompleteSparseUpload(ctx context.Context, bucket, key, upload string, parts []Part, size int64, data []Range, c Conditions) (Object, error) {
	return n.multipart.CompleteSparseUpload(ctx, mutationOf(ctx), bucket, key, upload, parts, multipart.Layout{Size: size, Data: data}, c)
}

// AbortUpload drops a multipart upload and its parts.
func (n *Node) AbortUpload(ctx context.Context, bucket, key, upload string) error {
	return n.multipart.AbortUpload(ctx, mutationOf(ctx), bucket, key, upload)
}

// RenameObject moves an object, or with keys that end in "/" a whole directory.
func (n *Node) RenameObject(ctx context.Context, bucket, key, newBucket, newKey string, f RenameFlags) error {
	return n.rename.RenameObject(ctx, mutationOf(ctx), bucket, key, newBucket, newKey, f)
}
