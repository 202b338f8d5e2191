package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file's birth time is its version ID, and its place among the versions of a key. This file adjusts
// it before an existing file gets another key.

// PrepareLink makes a file the latest version of the free key p, if it would hide a version with the
// same ID there. Otherwise it keeps its ID, by which clients know it under its other keys, and so
// do a locked file and a noncurrent version. p is nil outside versioned buckets.
func (vs *Store) PrepareLink(ctx context.Context, p *paths.Location, ino object.InodeID) error {
	if p == nil {
		return nil
	}
	v := vs.Cluster.Versioning(p.Bucket)
	if v == nil {
		return nil
	}
	file, err := vs.Coord.GetAttr(ctx, ino)
	if err != nil || file.IsDir() || namespace.IsOnlyVersion(file) || !member.SavesVersion(v, file) ||
		file.Retain.Holds(vs.Cluster.Earliest().UnixNano(), false) {
		return types.IgnoreStale(err)
	}
	hidden, err := vs.Find(ctx, p.Bucket, p.Key, ID(NameOf(v, file)))
	if err != nil || hidden == nil || hidden.Inode == ino || hidden.IsMarker() {
		return err
	}
	if _, named, err := vs.Paths.FileAt(ctx, p); err != nil || named != 0 {
		return err // the link is refused
	}
	latest, err := vs.latestTime(ctx, p, v)
	if err != nil {
		return err
	}
	born := &namespace.SetAttr{Inode: ino, Born: max(vs.Cluster.Now().UnixNano(), latest+1), Unlocked: true, ForLink: true}
	_, err = vs.Coord.Apply(ctx, ino.Partition(), &namespace.Command{SetAttr: born})
	return types.IgnoreStale(err)
}

// PrepareRestore gives a noncurrent version the birth time in its name, so that it keeps its ID as the
// current one. The two differ if another version had its ID when it was saved. A file with other links
// keeps the ID that it has there.
func (vs *Store) PrepareRestore(ctx context.Context, file *object.Inode, name string) (*object.Inode, error) {
	born, kind, _ := ParseName(name)
	if kind != KindNumbered || file.Nlink != 1 || file.Btime >= born && !file.Null {
		return file, nil
	}
	return txn.InodeOf(vs.Coord.Apply(ctx, file.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: file.ID, Born: born}}))
}
