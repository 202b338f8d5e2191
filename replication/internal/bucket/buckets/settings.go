package buckets

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetCompression sets the compression of new writes to a bucket: "zstd", "snappy", "none" or
// DefaultCompression; anything else is KindInvalid. Other nodes follow within a second.
func (svc *Service) SetCompression(ctx context.Context, mut txn.Mutation, bucket, name string) error {
	value, err := content.CompressionAttr(name)
	var b types.Bucket
	if err == nil {
		b, err = svc.Paths.Bucket(ctx, bucket)
	}
	if err != nil {
		return object.WithOp(err, "set compression", bucket, "")
	}
	_, err = svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		set := &namespace.SetXattr{Inode: b.Root, Name: content.AttrCompression, Value: value, Remove: value == nil}
		return svc.Coord.Commit(ctx, mut, b.Root.Partition(), &namespace.Command{SetXattr: set})
	})
	if value == nil && object.IsKind(err, object.KindNoAttr) {
		err = nil
	}
	if err == nil {
		svc.Content.CacheCompression(b.Root, string(value))
	}
	return object.WithOp(err, "set compression", bucket, "")
}

// SetEncryption turns encryption of new writes on or off for all APIs. Existing data is unchanged.
func (svc *Service) SetEncryption(ctx context.Context, mut txn.Mutation, bucket string, on bool) error {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err == nil && on {
		err = svc.CheckEncryption(ctx)
	}
	if err == nil {
		err = svc.RecallBriefly(ctx, b.Root)
	}
	if err == nil {
		err = svc.Encryption.Set(ctx, mut, b.Root, !on)
	}
	return object.WithOp(err, "set encryption", bucket, "")
}

// CheckEncryption fails unless the nodes have a key to encrypt with.
func (svc *Service) CheckEncryption(ctx context.Context) error {
	if _, err := svc.Keys.Current(); err != nil {
		return err
	}
	return svc.Peers.CheckEncryptionKey(ctx)
}

// SetQuota sets or removes a bucket's quota. A bucket that already exceeds it rejects growth but
// loses nothing.
func (svc *Service) SetQuota(ctx context.Context, mut txn.Mutation, bucket string, q types.Quota) (types.Bucket, error) {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err != nil {
		return types.Bucket{}, err
	}
	if err := svc.RecallBriefly(ctx, b.Root); err != nil {
		return types.Bucket{}, object.WithOp(err, "set quota", bucket, "")
	}
	was, _ := svc.Cluster.State().Quota(b.Root)
	c := &control.Command{SetQuota: &control.SetQuota{Bucket: b.Root,
		Quota: control.Quota{Bytes: q.Bytes, Inodes: q.Inodes, SnapshotBytes: q.SnapshotBytes, Creator: was.Creator,
			Grace: svc.Quota.GraceFor(ctx, b.Root, q.Bytes)}}}
	if err = svc.Coord.Administer(ctx, mut, "set quota", c); err == nil {
		err = svc.Coord.AwaitAdoption(ctx)
	}
	if err == nil {
		err = svc.awaitSettings(ctx)
	}
	if err != nil {
		return types.Bucket{}, object.WithOp(err, "set quota", bucket, "")
	}
	b.Quota = q
	return b, nil
}

// SetVersioning enables or suspends versioning. Existing versions remain.
func (svc *Service) SetVersioning(ctx context.Context, mut txn.Mutation, bucket string, enabled bool) error {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err == nil {
		err = svc.RecallBriefly(ctx, b.Root)
	}
	if err == nil { // dated after the wait, since the objects written during it have the null version
		err = svc.commitSetting(ctx, mut, "set versioning",
			&control.Command{SetVersioning: &control.SetVersioning{Bucket: b.Root, Enabled: enabled, Now: svc.Cluster.Now().UnixNano()}})
	}
	return object.WithOp(err, "set versioning", bucket, "")
}

// change commits a setting behind the calls that mounts have queued, and waits until it is in force.
func (svc *Service) change(ctx context.Context, mut txn.Mutation, op string, root object.InodeID, c *control.Command) error {
	if err := svc.RecallBriefly(ctx, root); err != nil {
		return err
	}
	return svc.commitSetting(ctx, mut, op, c)
}

func (svc *Service) commitSetting(ctx context.Context, mut txn.Mutation, op string, c *control.Command) error {
	err := svc.Coord.Administer(ctx, mut, op, c)
	if err == nil {
		err = svc.Coord.AwaitAdoption(ctx)
	}
	if err == nil {
		err = svc.awaitSettings(ctx)
	}
	return err
}

// awaitSettings returns once no node acts on the settings from before a committed change.
func (svc *Service) awaitSettings(ctx context.Context) error {
	if err := svc.Coord.AnnounceSettings(ctx); err != nil {
		return err
	}
	return svc.Peers.AwaitSettings(ctx)
}

// SetMountRetention sets whether the default retention covers the files of mounts.
func (svc *Service) SetMountRetention(ctx context.Context, mut txn.Mutation, bucket string, on bool) error {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err == nil {
		err = svc.changeLocking(ctx, mut, "set mount retention", control.SetVersioning{Bucket: b.Root, MountRetention: &on})
	}
	return object.WithOp(err, "set mount retention", bucket, "")
}

// SetLocks permanently enables object lock on a versioned bucket, and sets the default retention.
func (svc *Service) SetLocks(ctx context.Context, mut txn.Mutation, bucket string, r types.Retention) error {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err == nil {
		err = svc.changeLocking(ctx, mut, "set object lock", control.SetVersioning{Bucket: b.Root, Locks: &r})
	}
	return object.WithOp(err, "set object lock", bucket, "")
}

// changeLocking is change for a setting of object lock.
func (svc *Service) changeLocking(ctx context.Context, mut txn.Mutation, op string, set control.SetVersioning) error {
	return svc.change(ctx, mut, op, set.Bucket, &control.Command{SetVersioning: &set})
}

// SetWebhook sets the webhook for all changes that begin after it returns. A nil h removes the
// webhook and drops pending events, as one that is off does. It returns KindInvalid for an invalid
// webhook.
func (svc *Service) SetWebhook(ctx context.Context, mut txn.Mutation, bucket string, h *types.Webhook) error {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err == nil && h != nil {
		named := *h
		named.Name, h = bucket, &named
		err = h.Validate()
	}
	if err == nil {
		err = svc.change(ctx, mut, "set webhook", b.Root, &control.Command{SetWebhook: &control.SetWebhook{Bucket: b.Root, Hook: h}})
	}
	return object.WithOp(err, "set webhook", bucket, "")
}

// DropEndedWebhooks removes the webhooks of long-deleted buckets.
func (svc *Service) DropEndedWebhooks(ctx context.Context, now time.Time) (failed error) {
	if s := svc.Cluster.State(); s != nil {
		for _, h := range s.Webhooks {
			if h.Over(now) {
				failed = cmp.Or(failed, svc.Coord.Administer(ctx, txn.Mutation{}, "drop webhook",
					&control.Command{SetWebhook: &control.SetWebhook{Bucket: h.Bucket}}))
			}
		}
	}
	return failed
}
