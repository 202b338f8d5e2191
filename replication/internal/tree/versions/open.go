package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenVersion pins a version of an object for reading; the ID "" means the current one. It returns
// KindNotFound for an unknown ID, and KindNotSupported for a delete marker.
func (vs *Store) OpenVersion(ctx context.Context, bucket, key, id string) (r *content.Reader, err error) {
	if id == "" {
		return vs.Paths.OpenObject(ctx, bucket, key)
	}
	err = vs.atVersion(ctx, bucket, key, id, func(in *paths.Resolver, key string) (*object.Inode, error) {
		if r, err = in.OpenObject(ctx, bucket, key); err != nil {
			return nil, err
		}
		return r.Inode(), nil
	}, func() { r.Close() })
	if err != nil {
		return nil, object.WithOp(err, "get", bucket, key)
	}
	return r, nil
}

// StatVersion describes a version of an object. IDs and errors are as for OpenVersion.
func (vs *Store) StatVersion(ctx context.Context, mut txn.Mutation, bucket, key, id string) (o types.Object, err error) {
	if id == "" {
		return vs.Paths.Stat(ctx, mut, bucket, key)
	}
	err = vs.atVersion(ctx, bucket, key, id, func(in *paths.Resolver, at string) (*object.Inode, error) {
		i, err := in.StatKey(ctx, bucket, at)
		o = types.Object{Bucket: bucket, Key: key, Inode: i}
		return i, err
	}, func() {})
	return o, object.WithOp(err, "stat", bucket, key)
}

// atVersion calls read with the object's key and, if that is not the wanted version, with the
// version's hidden key. It calls release after a successful read of the wrong version.
func (vs *Store) atVersion(
	ctx context.Context, bucket, key, id string, read func(*paths.Resolver, string) (*object.Inode, error), release func(),
) error {
	_, root, err := vs.Paths.Root(ctx, bucket)
	if err != nil {
		return err
	}
	// A version is saved before it is replaced, so only a concurrent restore can hide it from both
	// reads. A second pass covers that.
	for range 2 {
		current, err := read(vs.Paths, key)
		if err == nil {
			if vs.VersionID(root, current) == id || id == NullVersion && vs.Cluster.Versioning(root) == nil {
				return nil
			}
			release()
		} else if !object.IsKind(err, object.KindNotFound) {
			return err
		}
		k, err := vs.Find(ctx, root, key, id)
		switch {
		case err != nil:
			return err
		case k == nil:
			continue
		case k.IsMarker():
			return ErrMarker()
		}
		if _, err = read(vs.Paths.WithVersions(), paths.VersionsDir+"/"+key+"\x00"+k.Name); !object.IsKind(err,
			object.KindNotFound) {
			return err
		}
	}
	return types.ErrNoVersion()
}

// ErrMarker returns the error for the read of a delete marker.
func ErrMarker() error {
	return object.Errorf(object.KindNotSupported, "this version is a delete marker")
}
