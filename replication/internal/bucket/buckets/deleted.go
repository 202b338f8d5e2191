package buckets

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket's quota outlives the bucket while anything counts in it. See "Deleted buckets" in
// ../quota/DESIGN.md.

// releaseWait bounds how long a deletion tries to release the quota.
const releaseWait = 2 * time.Second

// endQuota aborts the uploads of a bucket that has just been deleted, and releases its quota. What it
// cannot do at once is left to the job deleted-buckets.
func (svc *Service) endQuota(ctx context.Context, root object.InodeID) {
	q, ok := svc.Cluster.State().Quota(root)
	if !ok {
		return
	}
	var err error
	if limitsData(q) {
		err = svc.AbortUploads(root)
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, releaseWait)
		defer cancel()
		_, err = svc.releaseQuota(ctx, q)
	}
	svc.Background.LogFailure("removing a deleted bucket's uploads and quota", err)
}

func limitsData(q control.Quota) bool { return q.Bytes > 0 || q.Inodes > 0 }

// releaseQuota removes the quota of a deleted bucket, unless something still counts in it.
func (svc *Service) releaseQuota(ctx context.Context, q control.Quota) (released bool, _ error) {
	if limitsData(q) {
		if used, err := svc.Quota.IsUsed(ctx, q.Bucket); err != nil || used {
			return false, err
		}
	}
	err := svc.Coord.Administer(ctx, txn.Mutation{}, "drop quota", &control.Command{SetQuota: &control.SetQuota{Bucket: q.Bucket}})
	return err == nil, err
}

// releaseIfDeleted is releaseQuota for a bucket that a listing lacks, which may have been renamed meanwhile.
func (svc *Service) releaseIfDeleted(ctx context.Context, q control.Quota) (released bool, _ error) {
	if _, err := svc.Coord.GetAttr(ctx, q.Bucket); !object.IsKind(err, object.KindStale) {
		return false, err
	}
	return svc.releaseQuota(ctx, q)
}

// unlisted returns the quotas whose buckets are not in a listing, which must be the later of the two.
func unlisted(quotas []control.Quota, all []types.Bucket) []control.Quota {
	listed := make(map[object.InodeID]bool, len(all))
	for _, b := range all {
		listed[b.Root] = true
	}
	return slices.DeleteFunc(slices.Clone(quotas), func(q control.Quota) bool { return listed[q.Bucket] })
}
