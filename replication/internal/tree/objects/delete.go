package objects

import (
	"cmp"
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Delete removes a key, or returns KindNotFound. For a key that ends in "/", it removes an empty
// directory and makes any other implicit, as deleting a directory marker does in S3.
func (svc *Service) Delete(ctx context.Context, mut coord.Mutation, bucket, key string, c types.Conditions) error {
	_, err := svc.delete(ctx, mut, bucket, key, c, false)
	return err
}

// DeleteWithMarker deletes an object as S3 does. In a versioned bucket it adds a delete marker, even if
// the key does not exist, and returns the marker's ID.
func (svc *Service) DeleteWithMarker(
	ctx context.Context, mut coord.Mutation, bucket, key string, c types.Conditions,
) (marker string, err error) {
	atomic := svc.Cluster.Uses(formats.VersionEdits)
	switch marker, err = svc.delete(ctx, mut, bucket, key, c, true); {
	case marker != "" || err != nil && (!object.IsKind(err, object.KindNotFound) || len(c.IfMatch) > 0):
		return marker, err
	case !atomic:
	case err != nil:
		return "", err
	default: // it was replayed, or the bucket has no versions
		return svc.Versions.LatestMarker(ctx, bucket, key), nil
	}
	marker, merr := svc.Versions.AddDeleteMarker(ctx, mut, bucket, key, err == nil)
	if err == nil && (object.IsKind(merr, object.KindReadOnly) || object.IsKind(merr, object.KindNoSpace)) {
		// A refusal would say that the object still exists. Listings imply a marker.
		return svc.Versions.LatestMarker(ctx, bucket, key), nil
	}
	if merr != nil || marker != "" {
		err = merr
	}
	return marker, err
}

// delete implements Delete. marks and marker are as in package pipeline.
func (svc *Service) delete(ctx context.Context, mut coord.Mutation, bucket, key string, c types.Conditions, marks bool) (marker string, err error) {
	var out pipeline.Outcome
	switch err = paths.CheckPath(key); {
	case err != nil:
	case strings.HasSuffix(key, "/"):
		_, err = svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
			return svc.Paths.ChangeAt(ctx, bucket, key, func(p *paths.Location) (*namespace.Result, error) {
				return svc.deleteDirKey(ctx, mut, p, c)
			})
		})
	default:
		s := pipeline.Step{Key: &coord.ObjectKey{Bucket: bucket, Key: key}, Marks: marks}
		s.Unlink = &namespace.Unlink{Cond: types.LogConditions(c)}
		out, err = svc.Pipeline.Run(ctx, mut, pipeline.Request{Steps: []pipeline.Step{s}})
	}
	return out.Marker, object.WithOp(err, "delete", bucket, key)
}

func (svc *Service) deleteDirKey(
	ctx context.Context, mut coord.Mutation, p *paths.Location, c types.Conditions,
) (*namespace.Result, error) {
	if !p.Found() {
		return nil, types.ErrNoObject()
	}
	in := *p
	in.Missing = []string{p.Name}
	if exists, err := svc.Paths.Enter(ctx, &in); !exists {
		return nil, cmp.Or(err, types.ErrNoObject())
	}
	dir := in.Parent
	if cc := types.LogConditions(c); !cc.Empty() {
		return nil, object.Errorf(object.KindNotSupported, "a directory cannot be deleted conditionally")
	}
	mut = svc.Notices.Add(mut, p, true, notices.EventDelete, namespace.Object{})
	r, err := svc.Dentries.RemoveDir(ctx, mut, p.Dir, p.Name, dir, p.Via, p.Ancestors, false)
	if !object.IsKind(err, object.KindNotEmpty) {
		return r, err
	}
	return svc.Coord.Commit(ctx, mut.Via(in.Via), dir.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: dir, Unmark: true}})
}
