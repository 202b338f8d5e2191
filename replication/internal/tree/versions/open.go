package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenVersion pins a version of an object for reading; "" is the one that the key leads to. KindNotFound: there is none with
// this id; KindNotSupported: it is a delete marker.
func (kp *Keeper) OpenVersion(ctx context.Context, bucket, key, id string) (r *content.Reader, err error) {
	if id == "" {
		return kp.Paths.OpenObject(ctx, bucket, key)
	}
	err = kp.atVersion(ctx, bucket, key, id, func(in *paths.Resolver, key string) (*object.Inode, error) {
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

// StatVersion describes a version of an object: see OpenVersion.
func (kp *Keeper) StatVersion(ctx context.Context, mut coord.Mutation, bucket, key, id string) (o types.Object, err error) {
	if id == "" {
		return kp.Paths.Stat(ctx, mut, bucket, key)
	}
	err = kp.atVersion(ctx, bucket, key, id, func(in *paths.Resolver, at string) (*object.Inode, error) {
		i, err := in.StatKey(ctx, bucket, at)
		o = types.Object{Bucket: bucket, Key: key, Inode: i}
		return i, err
	}, func() {})
	return o, object.WithOp(err, "stat", bucket, key)
}

// atVersion has look find a version under the key that it has now: that of the object, or one among the versions. What the
// first look found and is another version is given to drop.
func (kp *Keeper) atVersion(ctx context.Context, bucket, key, id string, look func(*paths.Resolver, string) (*object.Inode, error), drop func()) error {
	_, root, err := kp.Paths.Root(ctx, bucket)
	if err != nil {
		return err
	}
	for range 2 { // it is kept before the key leads elsewhere: who does not find it there is late, or looks for none
		now, err := look(kp.Paths, key)
		if err == nil {
			if kp.VersionID(root, now) == id || id == NullVersion && kp.Cluster.Versioning(root) == nil {
				return nil
			}
			drop()
		} else if !object.IsKind(err, object.KindNotFound) {
			return err
		}
		k, err := kp.Find(ctx, root, key, id)
		switch {
		case err != nil:
			return err
		case k == nil:
			continue
		case k.IsMarker():
			return object.Errorf(object.KindNotSupported, "this version is a delete marker: the key led to nothing then")
		}
		if _, err = look(kp.Paths.WithVersions(), paths.VersionsDir+"/"+key+"\x00"+k.Name); !object.IsKind(err, object.KindNotFound) {
			return err
		}
	}
	return types.ErrNoVersion()
}
