package history

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ExpireVersion permanently removes a listed version, provided that it is still noncurrent.
func (svc *Service) ExpireVersion(ctx context.Context, mut txn.Mutation, root object.InodeID, v Version) error {
	_, err := svc.Pipeline.Do(ctx, mut, pipeline.Step{Key: &txn.ObjectKey{Key: v.Key}, Purge: &pipeline.Purge{ID: v.ID, Expired: v.Inode.ID, Root: root}})
	return err
}

// DeleteVersion permanently removes a version, and reports whether it was a delete marker. If it
// was the latest, its predecessor becomes current. A replay does not report a marker whose ID is null.
func (svc *Service) DeleteVersion(ctx context.Context, mut txn.Mutation, bucket, key, id string, c types.Conditions) (marker bool, err error) {
	var out pipeline.Outcome
	switch err = paths.CheckPath(key); {
	case err != nil:
	case strings.HasSuffix(key, "/") && id == versions.NullVersion:
		err = svc.Objects.Delete(ctx, mut, bucket, key, c)
	default:
		s := pipeline.Step{Key: &txn.ObjectKey{Bucket: bucket, Key: key}, Purge: &pipeline.Purge{ID: id, Cond: types.LogConditions(c)}}
		out, err = svc.Pipeline.Run(ctx, mut, pipeline.Request{Steps: []pipeline.Step{s}})
	}
	_, kind, _ := versions.ParseName(id)
	return err == nil && (out.Marker != "" || kind == versions.KindMarker), object.WithOp(err, "delete version", bucket, key)
}
