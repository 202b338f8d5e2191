package paths

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// BucketByRoot describes the bucket with a root directory, or fails with KindStale. It needs no
// quorum of the control group: a bucket keeps its name until its root is being removed, so the local
// replica may be of any age. Only a mirror's target is ever renamed, and then has its old name here until
// that replica has caught up.
func (res *Resolver) BucketByRoot(ctx context.Context, root object.InodeID) (types.Bucket, error) {
	var ino *object.Inode
	alive := false
	err := res.Coord.InView(ctx, root.Partition(), func(v *namespace.View) (err error) {
		ino, err = v.Inode(root)
		alive = v.TakesEntries(root)
		return err
	})
	if err != nil {
		return types.Bucket{}, err
	}
	name := ""
	// Without an intact replica, LocalBucketName may return a name that the bucket has lost.
	if control := res.Coord.Partitions()[object.Control].Local(); alive && ino.Parent == object.RootInode && control != nil && control.Machine.Damage() == nil {
		name = res.LocalBucketName(root)
	}
	if name == "" {
		if name, err = res.BucketAt(ctx, root); err != nil {
			return types.Bucket{}, err
		}
	}
	b := AsBucket(name, ino)
	b.Quota = res.Cluster.Quota(root)
	return b, nil
}

// LocalBucketName returns the name that the local control replica has for a bucket, or "".
func (res *Resolver) LocalBucketName(root object.InodeID) string {
	name, cached := res.names.Get(root)
	control := res.Coord.Partitions()[object.Control].Local()
	if control == nil {
		return name
	}
	if cached {
		if id, ok := control.Machine.Dir(object.RootInode, name); ok && id == root {
			return name
		}
	}
	v, err := control.Machine.Local()
	if err != nil {
		return name
	}
	defer v.Close()
	if cached {
		if e, _ := v.LookupOne(object.RootInode, name, true); e != nil && e.Inode == root {
			return name
		}
	}
	return cmp.Or(res.scanForBucket(v, root), name) // a deleted bucket keeps its last name
}

func (res *Resolver) scanForBucket(v *namespace.View, root object.InodeID) (name string) {
	_ = v.ReadDir(object.RootInode, "", false, false, func(_ string, e object.DirEntry, _ *namespace.TxRef) bool { // BucketAt reports damage
		if e.Inode == root {
			name = e.Name
			res.names.Add(root, name)
		}
		return name == ""
	})
	return name
}
