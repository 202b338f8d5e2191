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
	return svc.retained(ctx, bucket, q.SnapshotBytes != 0)
}

func (svc *Service) retained(ctx context.Context, bucket string, withGarbage bool) (sum int64, err error) {
	list, err := svc.List(ctx, bucket)
	if err != nil || len(list) == 0 {
		return 0, err
	}
	bytes, err := svc.usage(ctx, bucket, withGarbage)
	for _, s := range list {
		sum += bytes[s.ID]
		delete(bytes, s.ID) // on a mirror's target, a snapshot can have several names
	}
	return sum, err
}

// checkQuota refuses a snapshot while the others retain as much as the bucket's quota allows. Changes
// to the bucket are never refused for that, because deletes must work.
func (c *creation) checkQuota(ctx context.Context) error {
	if c.forMirror { // a mirror frees what its earlier snapshot retains
		return nil
	}
	q, err := c.QuotaInForce(ctx, c.root)
	limit := q.SnapshotBytes
	if err != nil || limit == 0 {
		return notCreated(err)
	}
	retained, err := c.retained(ctx, c.bucket, true)
	if err != nil || retained < limit {
		return notCreated(err)
	}
	return object.Errorf(object.KindQuota,
		"the bucket's snapshots retain %d bytes, and its quota allows %d: delete some, or raise the quota (bucketdb bucket quota --snapshot-bytes)",
		retained, limit)
}
