package multipart

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// growthOfPart returns what a part adds to its bucket's unfinished data. size is -1 if unknown.
func (svc *Service) growthOfPart(in object.PartitionID, id object.UploadID, rec *namespace.UploadRec, number int, size int64) quota.Growth {
	replaced := func(ctx context.Context) (u namespace.Usage, _ error) {
		old, err := svc.partRecs(ctx, in, id, number-1, 1)
		if len(old) > 0 && old[0].Number == number && old[0].CountedIn != 0 {
			u.UnfinishedBytes = old[0].Size
		}
		return u, err
	}
	return quota.Growth{In: rec.Bucket, Partition: in, Usage: namespace.Usage{UnfinishedBytes: max(0, size)}, Freed: replaced}
}

// countedUsage returns what an upload and some of its parts add to the bucket's uploads.
func countedUsage(rec *namespace.UploadRec, parts []namespace.PartRec) (u namespace.Usage) {
	if rec.CountedIn != 0 {
		u.Inodes = 1
	}
	for _, p := range parts {
		if p.CountedIn != 0 {
			u.Bytes += p.Size
		}
	}
	return u
}

// checkPart refuses a part before its body is read, if there is no space for it or for an object of its size.
func (svc *Service) checkPart(ctx context.Context, mut txn.Mutation, rec *namespace.UploadRec, g quota.Growth) error {
	// An upload outlives its bucket and that bucket's quota, until AbortAbandoned finds it.
	if gone, err := svc.Coord.IsGone(ctx, rec.Bucket); err != nil {
		return err
	} else if gone {
		return object.Errorf(object.KindNotFound, "no such multipart upload: its bucket was deleted")
	}
	replaced := func(ctx context.Context) (namespace.Usage, error) {
		l, err := svc.Paths.Locate(ctx, rec.Name, rec.Key)
		if err != nil || !l.Found() {
			return namespace.Usage{}, err
		}
		return svc.Quota.FreedByReplacing(l.Dir, l.Name)(ctx)
	}
	if err := svc.Quota.Check(ctx, mut, quota.Growth{In: rec.Bucket, Usage: g.Unfinished(), Freed: replaced}); err != nil {
		return err
	}
	return svc.Quota.Check(ctx, mut, g)
}

// commit applies a command once, if its growth fits.
func (svc *Service) commit(ctx context.Context, mut txn.Mutation, g quota.Growth, cmd namespace.Command) (*namespace.Result, error) {
	return svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		mut, done, err := svc.Quota.Spend(ctx, mut, g)
		if err != nil {
			return nil, err
		}
		defer done()
		return svc.Coord.Commit(ctx, mut, g.Partition, new(cmd))
	})
}
