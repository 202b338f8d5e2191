package snapshots

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// QuotaInForce returns a bucket's quota or, at a site's target, the terms that lie over it.
func (svc *Service) QuotaInForce(ctx context.Context, root object.InodeID) (q types.Quota, err error) {
	q = svc.Cluster.Quota(root)
	if !svc.Cluster.State().IsReadOnly(root) {
		return q, nil
	}
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		m, err := v.Mirror(root)
		if err != nil || !m.HasTerms() {
			return err
		}
		terms, err := v.Terms()
		imposed := terms.QuotaOf(&m)
		q = types.Quota{Bytes: imposed.Bytes, Inodes: imposed.Inodes, SnapshotBytes: imposed.SnapshotBytes}
		return err
	})
	return q, err
}

// Retained returns the bytes that only a bucket's snapshots have, as their quota counts them. Without a
// quota it counts as Usage does, which spares it a scan of the garbage.
func (svc *Service) Retained(ctx context.Context, bucket string) (int64, error) {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return 0, err
	}
	q, err := svc.QuotaInForce(ctx, root)
	if err != nil {
		return 0, err
	}
	use, err := svc.retained(ctx, root, q.SnapshotBytes != 0)
	return use.retained, object.WithOp(err, "list snapshots", bucket, "")
}

func (svc *Service) retained(ctx context.Context, root object.InodeID, withGarbage bool) (use quotaUse, err error) {
	list, _, err := svc.records(ctx, root)
	if err != nil || len(list) == 0 {
		return use, err
	}
	bytes, err := svc.usage(ctx, root, withGarbage)
	for _, rec := range list {
		if !rec.Backup {
			use.lasting += bytes[rec.ID]
		}
		use.retained += bytes[rec.ID]
		delete(bytes, rec.ID) // on a mirror's target, a snapshot can have several names
	}
	return use, err
}

// quotaUse compares what a bucket's snapshots retain with their quota.
type quotaUse struct {
	limit    int64 // 0 if there is none
	retained int64
	lasting  int64 // the part of retained that stays if the snapshots of backups are deleted, or less
}

func (u quotaUse) isReached() bool { return u.limit != 0 && u.retained >= u.limit }

// measureQuota counts nothing in a bucket without a quota on snapshots.
func (svc *Service) measureQuota(ctx context.Context, root object.InodeID, withGarbage bool) (quotaUse, error) {
	q, err := svc.QuotaInForce(ctx, root)
	if err != nil || q.SnapshotBytes == 0 {
		return quotaUse{}, err
	}
	use, err := svc.retained(ctx, root, withGarbage)
	use.limit = q.SnapshotBytes
	return use, err
}

// fitQuota refuses a snapshot while the others retain as much as the bucket's quota allows. Changes
// to the bucket are never refused for that, because deletes must work.
//
// The snapshots of backups give way first, unless the quota is reached without them: a schedule that is
// refused every hour would otherwise end each running backup for nothing. A backup's own snapshot is
// never refused, but replaces all earlier ones of its user, and expireBackups soon ends it.
func (c *creation) fitQuota(ctx context.Context) error {
	if c.forMirror { // a mirror frees what its earlier snapshot retains
		return nil
	}
	for {
		use, err := c.measureQuota(ctx, c.root, true)
		if err != nil || !use.isReached() {
			return notCreated(err)
		}
		if (c.forBackup || use.lasting < use.limit) && c.displace(ctx, c.displacesBackup) {
			continue
		}
		if c.forBackup {
			return nil
		}
		return object.Errorf(object.KindQuota,
			"the bucket's snapshots retain %d bytes, and its quota allows %d: delete some, or raise the quota (bucketdb bucket quota --snapshot-bytes)",
			use.retained, use.limit)
	}
}
