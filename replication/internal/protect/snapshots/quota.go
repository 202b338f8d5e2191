package snapshots

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Retained returns the bytes that only a bucket's snapshots have, as their quota counts them. Without a
// quota it counts as Usage does, which spares it a scan of the garbage.
func (svc *Service) Retained(ctx context.Context, bucket string) (int64, error) {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return 0, err
	}
	return svc.retained(ctx, bucket, svc.Cluster.Quota(root).SnapshotBytes != 0)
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
	limit := c.Cluster.Quota(c.root).SnapshotBytes
	if limit == 0 || c.forMirror { // a mirror frees what its earlier snapshot retains
		return nil
	}
	retained, err := c.retained(ctx, c.bucket, true)
	if err != nil || retained < limit {
		return notCreated(err)
	}
	return object.Errorf(object.KindQuota,
		"the bucket's snapshots retain %d bytes, and its quota allows %d: delete some, or raise the quota (bucketdb bucket quota --snapshot-bytes)",
		retained, limit)
}
