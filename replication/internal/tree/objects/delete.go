package objects

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Delete removes a key, or returns KindNotFound. For a key that ends in "/", it removes an empty
// directory and makes any other implicit, as deleting a directory marker does in S3.
func (svc *Service) Delete(ctx context.Context, mut txn.Mutation, bucket, key string, c types.Conditions) error {
	_, err := svc.delete(ctx, mut, bucket, key, c, false)
	return err
}

// DeleteWithMarker deletes an object as S3 does. In a versioned bucket it adds a delete marker, even if
// the key does not exist, and returns the marker's ID.
func (svc *Service) DeleteWithMarker(
	ctx context.Context, mut txn.Mutation, bucket, key string, c types.Conditions,
) (marker string, err error) {
	if marker, err = svc.delete(ctx, mut, bucket, key, c, true); marker != "" || err != nil {
		return marker, err
	}
	return svc.Versions.LatestMarker(ctx, bucket, key), nil // it was replayed, or the bucket has no versions
}

// delete implements Delete. marks and marker are as in package pipeline.
func (svc *Service) delete(ctx context.Context, mut txn.Mutation, bucket, key string, c types.Conditions, marks bool) (marker string, err error) {
	if err := paths.CheckPath(key); err != nil {
		return "", object.WithOp(err, "delete", bucket, key)
	}
	s := pipeline.Step{Key: &txn.ObjectKey{Bucket: bucket, Key: key}}
	if strings.HasSuffix(key, "/") {
		s.RemoveDir = &pipeline.RemoveDir{Cond: types.LogConditions(c)}
	} else {
		s.Unlink, s.Marks = &namespace.Unlink{Cond: types.LogConditions(c)}, marks
	}
	out, err := svc.Pipeline.Run(ctx, mut, pipeline.Request{Steps: []pipeline.Step{s}})
	return out.Marker, object.WithOp(err, "delete", bucket, key)
}
