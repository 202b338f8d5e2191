package quota

import (
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These methods implement load.Catalog. They read only this node's replicas, and never wait.

// HasBucket reports whether a bucket exists.
func (rep *Reporter) HasBucket(name string) (found bool) {
	rep.inLocalView(object.Control, func(v *namespace.View) {
		e, err := v.LookupOne(object.RootInode, name, true)
		found = err == nil && e != nil
	})
	return found
}

// BucketName returns the name of the bucket with a root directory, or "".
func (rep *Reporter) BucketName(root object.InodeID) string { return rep.Paths.LocalBucketName(root) }

// BucketOf returns the root directory of an inode's bucket, or 0.
func (rep *Reporter) BucketOf(ino object.InodeID) (root object.InodeID) {
	rep.inLocalView(ino.Partition(), func(v *namespace.View) {
		if n, err := v.Inode(ino); err == nil {
			root = n.Home()
		}
	})
	return root
}

// inLocalView calls read if this node has a usable replica of a partition.
func (rep *Reporter) inLocalView(id object.PartitionID, read func(*namespace.View)) {
	partitions := rep.Coord.Partitions()
	if int(id) >= len(partitions) {
		return
	}
	if r := partitions[id].Local(); r != nil {
		if v, err := r.Machine.Local(); err == nil {
			defer v.Close()
			read(v)
		}
	}
}
