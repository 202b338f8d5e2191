package replication

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CreateBucket creates a bucket with the default settings.
func (n *Node) CreateBucket(ctx context.Context, name, owner string) (Bucket, error) {
	return n.buckets.CreateBucket(ctx, mutationOf(ctx), name, owner)
}

// MakeBucket creates a bucket.
func (n *Node) MakeBucket(ctx context.Context, name string, o BucketOptions) (Bucket, error) {
	return n.buckets.MakeBucket(ctx, mutationOf(ctx), name, o)
}

// DeleteBucket deletes an empty bucket.
func (n *Node) DeleteBucket(ctx context.Context, name string) error {
	if err := n.snapshots.ReleaseBucket(ctx, name); err != nil {
		return object.WithOp(err, "delete bucket", name, "")
	}
	return n.buckets.DeleteBucket(ctx, mutationOf(ctx), name)
}

// Bucket describes a bucket.
func (n *Node) Bucket(ctx context.Context, name string) (Bucket, error) {
	return n.paths.Bucket(ctx, name)
}

// Buckets lists all buckets by name, without their Xattrs.
func (n *Node) Buckets(ctx context.Context) ([]Bucket, error) {
	return n.paths.Buckets(ctx)
}

// EachBucket calls visit for all buckets, by name. Unlike those of Buckets, they have their Xattrs.
func (n *Node) EachBucket(ctx context.Context, visit func(Bucket)) error {
	return n.paths.EachBucket(ctx, visit)
}

// BucketHoldings returns a bucket's usage with its unfinished uploads and nameless files.
func (n *Node) BucketHoldings(ctx context.Context, b Bucket) (BucketHoldings, error) {
	return n.quota.BucketHoldings(ctx, b)
}

// BucketUsage returns the bytes and inodes that a bucket uses.
func (n *Node) BucketUsage(ctx context.Context, b Bucket) (BucketUsage, error) {
	return n.quota.BucketUsage(ctx, b)
}

// SetQuota sets a bucket's quota.
func (n *Node) SetQuota(ctx context.Context, bucket string, q Quota) (Bucket, error) {
	if err := n.mirrors.CheckQuota(ctx, bucket, q); err != nil {
		return Bucket{}, object.WithOp(err, "set quota", bucket, "")
	}
	b, err := n.buckets.SetQuota(ctx, mutationOf(ctx), bucket, q)
	if err == nil {
		err = n.mirrors.AdoptQuota(ctx, b, q)
	}
	if err == nil { // otherwise the sweeper does it
		n.background.LogFailure("recalling the shares of a quota", n.quota.RecallFromNodes(ctx, b.Root))
	}
	return b, err
}

// QuotaInForce returns a bucket's quota or, while its site stands by, the terms that lie over that.
func (n *Node) QuotaInForce(ctx context.Context, b Bucket) (Quota, error) {
	return n.snapshots.QuotaInForce(ctx, b.Root)
}

// CheckSettings returns why a bucket, which need not exist yet, cannot get the settings that are not nil.
// It changes nothing.
func (n *Node) CheckSettings(ctx context.Context, bucket string, s PlannedSettings) error {
	errs := []error{bucketname.Check(bucket)}
	if s.Scheme != nil {
		errs = append(errs, n.buckets.CheckScheme(ctx, *s.Scheme))
	}
	if s.Encryption != nil && *s.Encryption {
		errs = append(errs, n.buckets.CheckEncryption(ctx))
	} else if s.Encryption != nil {
		errs = append(errs, n.mirrors.CheckEncryptionOff(ctx, bucket))
	}
	if s.Quota != nil {
		errs = append(errs, n.mirrors.CheckQuota(ctx, bucket, *s.Quota))
	}
	return cmp.Or(errs...)
}

// PlannedSettings are those settings of a bucket whose validity depends on the cluster.
type PlannedSettings struct {
	Scheme     *object.Scheme
	Encryption *bool
	Quota      *Quota
}

// WithQuotaClient names the grants that the mutations made with ctx spend, and that Reserve sets.
func WithQuotaClient(ctx context.Context, c QuotaClient) context.Context {
	return quota.WithClient(ctx, c)
}

// GrantsQuota reports whether a bucket has a quota of which Reserve makes grants.
func (n *Node) GrantsQuota(bucket object.InodeID) bool {
	return n.quota.Grants(bucket)
}

// LimitsLinks reports whether a file has links in several buckets, of which one has a quota of bytes.
func (n *Node) LimitsLinks(file *object.Inode) bool {
	return n.quota.LimitsLinks(file)
}

// Reserve reserves space in a directory's bucket, for 10 s, for the client of ctx.
func (n *Node) Reserve(ctx context.Context, dir object.InodeID, o ReserveOptions) (Reservation, error) {
	return n.quota.Reserve(ctx, mutationOf(ctx), dir, o)
}

// UsageAt returns the cluster's capacity for files that are stored like an inode (0: by default).
func (n *Node) UsageAt(ctx context.Context, ino object.InodeID) (Usage, error) {
	return n.quota.UsageAt(ctx, ino)
}

// TenantUsageAt is UsageAt for a user who may not learn what others store.
func (n *Node) TenantUsageAt(ctx context.Context, ino object.InodeID) (Usage, error) {
	return n.quota.TenantUsageAt(ctx, ino)
}

// DiskRoom estimates how many more bytes of a file fit on the disks. few is false if there are plenty.
func (n *Node) DiskRoom(ctx context.Context, ino *object.Inode) (left int64, few bool) {
	return n.quota.FreeDisks(ctx, ino.Scheme)
}

// RetainedBySnapshots returns the bytes that only a bucket's snapshots have.
func (n *Node) RetainedBySnapshots(ctx context.Context, bucket string) (int64, error) {
	return n.snapshots.Retained(ctx, bucket)
}

// QuotaRoom is like DiskRoom, but for a bucket's quota.
func (n *Node) QuotaRoom(ctx context.Context, bucket object.InodeID) (left int64, few bool) {
	return n.quota.FreeQuota(ctx, bucket)
}

// SetScheme sets how a bucket's data is stored. Existing data follows in the background.
func (n *Node) SetScheme(ctx context.Context, bucket string, scheme object.Scheme) (Bucket, error) {
	return n.buckets.SetScheme(ctx, mutationOf(ctx), bucket, scheme)
}

// Rewriting returns the progress of re-encoding a bucket, or nil if that has ended.
func (n *Node) Rewriting(ctx context.Context, b Bucket) (*Rewriting, error) {
	return n.buckets.Rewriting(ctx, b)
}

// Encrypts reports whether new data in a bucket is encrypted.
func (n *Node) Encrypts(root object.InodeID) bool {
	return n.cluster.Encrypts(root)
}

// SetEncryption turns the encryption of new data in a bucket on or off.
func (n *Node) SetEncryption(ctx context.Context, bucket string, on bool) error {
	if !on {
		if err := n.mirrors.CheckEncryptionOff(ctx, bucket); err != nil {
			return object.WithOp(err, "set encryption", bucket, "")
		}
	}
	return n.buckets.SetEncryption(ctx, mutationOf(ctx), bucket, on)
}

// SetCompression sets the compression of new data in a bucket.
func (n *Node) SetCompression(ctx context.Context, bucket, name string) error {
	return n.buckets.SetCompression(ctx, mutationOf(ctx), bucket, name)
}

// Webhook returns a bucket's webhook, or nil. Callers must not modify it.
func (n *Node) Webhook(root object.InodeID) *Webhook {
	return n.cluster.Webhook(root)
}

// SetWebhook sets a bucket's webhook, or with nil removes it.
func (n *Node) SetWebhook(ctx context.Context, bucket string, h *Webhook) error {
	return n.buckets.SetWebhook(ctx, mutationOf(ctx), bucket, h)
}

// Watches reports whether a webhook reports changes of a file. Call Snap before making any.
func (n *Node) Watches(i *object.Inode) bool {
	return n.cluster.HasWebhookFor(i)
}
