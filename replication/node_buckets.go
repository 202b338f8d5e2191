package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CreateBucket makes an empty bucket with default settings.
func (n *Node) CreateBucket(ctx context.Context, name, owner string) (Bucket, error) {
	return n.buckets.CreateBucket(ctx, mutationOf(ctx), name, owner)
}

// MakeBucket makes an empty bucket.
func (n *Node) MakeBucket(ctx context.Context, name string, o BucketOptions) (Bucket, error) {
	return n.buckets.MakeBucket(ctx, mutationOf(ctx), name, o)
}

// DeleteBucket deletes an empty bucket.
func (n *Node) DeleteBucket(ctx context.Context, name string) error {
	return n.buckets.DeleteBucket(ctx, mutationOf(ctx), name)
}

// Bucket describes one bucket.
func (n *Node) Bucket(ctx context.Context, name string) (Bucket, error) {
	return n.paths.Bucket(ctx, name)
}

// Buckets lists all buckets in name order, without their Xattrs.
func (n *Node) Buckets(ctx context.Context) ([]Bucket, error) {
	return n.paths.Buckets(ctx)
}

// BucketUsage is what a bucket holds now; an error: a partition does not tell.
func (n *Node) BucketUsage(ctx context.Context, b Bucket) (BucketUsage, error) {
	return n.quota.BucketUsage(ctx, b)
}

// SetQuota bounds what a bucket holds, or no longer; one that it is over already refuses what grows, and removes nothing.
func (n *Node) SetQuota(ctx context.Context, bucket string, q Quota) (Bucket, error) {
	return n.buckets.SetQuota(ctx, mutationOf(ctx), bucket, q)
}

// Reserve sets how much room in the bucket of a directory is kept for the session of ctx's token, for 10 s.
func (n *Node) Reserve(ctx context.Context, dir object.InodeID, o ReserveOptions) (Reservation, error) {
	return n.quota.Reserve(ctx, mutationOf(ctx), dir, o)
}

// UsageAt is the capacity of the cluster as an inode has it (0: none), in bytes of files: what the disks of all nodes take of data that is kept as there, and no more than its bucket's quota.
func (n *Node) UsageAt(ctx context.Context, ino object.InodeID) (Usage, error) {
	return n.quota.UsageAt(ctx, ino)
}

// Room is about how many bytes more fit the bucket of a file; false: there is plenty.
func (n *Node) Room(ctx context.Context, ino *object.Inode) (left int64, few bool) {
	return n.quota.Room(ctx, ino)
}

// QuotaRoom is Room by the quota alone of a bucket, named by its root directory.
func (n *Node) QuotaRoom(ctx context.Context, bucket object.InodeID) (left int64, few bool) {
	return n.quota.QuotaRoom(ctx, bucket)
}

// SetScheme changes how a bucket's data is kept: what is written from now on at once, what is there in the background (see Rewriting).
func (n *Node) SetScheme(ctx context.Context, bucket string, scheme object.Scheme) (Bucket, error) {
	return n.buckets.SetScheme(ctx, mutationOf(ctx), bucket, scheme)
}

// Rewriting tells how far the rewriting of a bucket's data is; nil: it has ended.
func (n *Node) Rewriting(ctx context.Context, b Bucket) (*Rewriting, error) {
	return n.buckets.Rewriting(ctx, b)
}

// Encrypts reports whether what is written in a bucket is encrypted, as this node knows it.
func (n *Node) Encrypts(root object.InodeID) bool {
	return n.cluster.Encrypts(root)
}

// SetEncryption has what is written in a bucket from now on encrypted, through whichever door, or no longer.
func (n *Node) SetEncryption(ctx context.Context, bucket string, on bool) error {
	return n.buckets.SetEncryption(ctx, mutationOf(ctx), bucket, on)
}

// SetCompression says how what is written in a bucket from now on is compressed: "zstd", "snappy", "none" or DefaultCompression, else KindInvalid.
func (n *Node) SetCompression(ctx context.Context, bucket, name string) error {
	return n.buckets.SetCompression(ctx, mutationOf(ctx), bucket, name)
}

// Webhook is what this node knows of a bucket's, named by its root directory; nil: it has none.
func (n *Node) Webhook(root object.InodeID) *Webhook {
	return n.cluster.Webhook(root)
}

// SetWebhook has somebody told of each change in a bucket that begins after this has returned, or with nil nobody any more: what waits is not told then.
func (n *Node) SetWebhook(ctx context.Context, bucket string, h *Webhook) error {
	return n.buckets.SetWebhook(ctx, mutationOf(ctx), bucket, h)
}

// Watches reports whether somebody is to be told of changes of a file's content: who is about to make some through its number says by Snap first which name led there.
func (n *Node) Watches(i *object.Inode) bool {
	return n.cluster.Watches(i)
}
