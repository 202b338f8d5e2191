package multipart

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// AbortUpload deletes an upload and its parts.
func (svc *Service) AbortUpload(ctx context.Context, mut txn.Mutation, bucket, key, upload string) error {
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		part, id, _, err := svc.Find(ctx, bucket, key, upload)
		if err != nil {
			return nil, err
		}
		return svc.endUpload(ctx, mut, part, id)
	})
	return object.WithOp(err, "abort upload", bucket, key)
}

// AbortAllOf removes the counted uploads of a deleted bucket, even if the client has gone. What it
// misses is left to AbortAbandoned.
func (svc *Service) AbortAllOf(bucket object.InodeID) error {
	const parallelPartitions = 64
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	var partitions errgroup.Group
	partitions.SetLimit(parallelPartitions)
	for part := range svc.Coord.PartitionIDs(txn.FirstData) {
		partitions.Go(func() error { return svc.abortAllIn(ctx, part, bucket) })
	}
	return partitions.Wait()
}

func (svc *Service) abortAllIn(ctx context.Context, part object.PartitionID, bucket object.InodeID) error {
	const parallelUploads = 16
	for after := (object.UploadID{}); ; {
		ids, err := svc.uploadsOf(ctx, part, bucket, after)
		if err != nil {
			return err
		}
		var uploads errgroup.Group
		uploads.SetLimit(parallelUploads)
		for _, id := range ids {
			after = id
			uploads.Go(func() error {
				_, err := svc.endUpload(ctx, txn.Mutation{}, part, id)
				return err
			})
		}
		if err := uploads.Wait(); err != nil || len(ids) < txn.ScanBatch {
			return err
		}
	}
}

// uploadsOf returns a batch of a bucket's uploads in a partition, unless none counts there. It waits
// only briefly, so that a partition which is down does not hold up the deletion of a bucket.
func (svc *Service) uploadsOf(
	ctx context.Context, part object.PartitionID, bucket object.InodeID, after object.UploadID,
) (ids []object.UploadID, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err = svc.Coord.InView(ctx, part, func(v *namespace.View) error {
		ids = nil
		if h, err := v.Holdings(bucket); err != nil || h.Uploads == (namespace.Usage{}) {
			return err
		}
		return v.Uploads(after, func(id object.UploadID, r namespace.UploadRec) bool {
			if r.Bucket == bucket {
				ids = append(ids, id)
			}
			return len(ids) < txn.ScanBatch
		})
	})
	return ids, err
}

// AbortAbandoned removes, in the partitions that this node leads, the uploads whose removal was
// interrupted or whose bucket was deleted.
func (svc *Service) AbortAbandoned(ctx context.Context) error {
	return svc.Coord.EachLed(txn.FirstData, func(ctx context.Context, p *txn.Partition, r *txn.Replica) error {
		for after, more := (object.UploadID{}), true; more; {
			var ids []object.UploadID
			var recs []namespace.UploadRec
			v, err := r.Machine.Local()
			if err != nil {
				return err
			}
			err = v.Uploads(after, func(id object.UploadID, r namespace.UploadRec) bool {
				ids, recs = append(ids, id), append(recs, r)
				return len(ids) < txn.ScanBatch
			})
			v.Close()
			if err != nil {
				return err
			}
			for i, id := range ids {
				if err := svc.abortIfAbandoned(ctx, p.ID, id, &recs[i]); err != nil {
					return err
				}
			}
			if more = len(ids) == txn.ScanBatch; more {
				after = ids[len(ids)-1]
			}
		}
		return nil
	})(ctx)
}

func (svc *Service) abortIfAbandoned(ctx context.Context, part object.PartitionID, id object.UploadID, r *namespace.UploadRec) error {
	if !r.Ended {
		if _, err := svc.Coord.GetAttr(ctx, r.Bucket); !object.IsKind(err, object.KindStale) {
			return err
		}
	}
	return svc.endUploadDetached(part, id)
}

func (svc *Service) endUploadDetached(part object.PartitionID, id object.UploadID) error {
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	_, err := svc.endUpload(ctx, txn.Mutation{}, part, id)
	return err
}

func (svc *Service) endUpload(
	ctx context.Context, mut txn.Mutation, part object.PartitionID, id object.UploadID,
) (*namespace.Result, error) {
	for {
		r, err := svc.Coord.Commit(ctx, mut, part, &namespace.Command{EndUpload: &namespace.EndUpload{Upload: id}})
		if err != nil || !r.Partial {
			return r, err
		}
	}
}
