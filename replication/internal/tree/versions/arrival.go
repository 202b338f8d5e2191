package versions

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file's birth time is its version ID, and its place among the versions of a key. This file adjusts
// it before an existing file gets another key.

// PrepareRename makes a file newer than latest, the LatestTime of the key that it is about to get. It
// does nothing if the file is gone.
func (vs *Store) PrepareRename(ctx context.Context, v *control.Versioning, ino object.InodeID, latest int64) error {
	file, err := vs.Coord.GetAttr(ctx, ino)
	if err != nil || file.Btime > latest && file.Null != v.Enabled() {
		return types.IgnoreStale(err)
	}
	return vs.advanceBirth(ctx, ino, latest, !v.Enabled())
}

// PrepareLink makes a file the latest version of the free key p, if it would hide a version with the
// same ID there. Otherwise it keeps its ID, by which clients know it under its other keys, and so
// does a locked file. p is nil outside versioned buckets.
func (vs *Store) PrepareLink(ctx context.Context, p *paths.Location, ino object.InodeID) error {
	if p == nil {
		return nil
	}
	v := vs.Cluster.Versioning(p.Bucket)
	if v == nil {
		return nil
	}
	file, err := vs.Coord.GetAttr(ctx, ino)
	if err != nil || file.IsDir() || !cluster.SavesVersion(v, file) || file.Retain.Holds(time.Now().UnixNano(), false) {
		return types.IgnoreStale(err)
	}
	hidden, err := vs.Find(ctx, p.Bucket, p.Key, ID(NameOf(v, file)))
	if err != nil || hidden == nil || hidden.Inode == ino || hidden.IsMarker() {
		return err
	}
	if _, named, err := vs.Paths.FileAt(ctx, p); err != nil || named != 0 {
		return err // the link is refused
	}
	latest, err := vs.LatestTime(ctx, p, v, nil)
	if err != nil {
		return err
	}
	return vs.advanceBirth(ctx, ino, latest, false)
}

// PrepareRestore gives a noncurrent version the birth time in its name, so that it keeps its ID as the
// current one. The two differ if another version had its ID when it was saved. A file with other links
// keeps the ID that it has there.
func (vs *Store) PrepareRestore(ctx context.Context, ino object.InodeID, name string) error {
	born, kind, _ := ParseName(name)
	file, err := vs.Coord.GetAttr(ctx, ino)
	if err == nil && kind == KindNumbered && file.Nlink == 1 && (file.Btime < born || file.Null) {
		_, err = vs.Coord.Apply(ctx, ino.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: ino, Born: born}})
	}
	return types.IgnoreStale(err)
}

func (vs *Store) advanceBirth(ctx context.Context, ino object.InodeID, after int64, null bool) error {
	born := &namespace.SetAttr{Inode: ino, Born: max(time.Now().UnixNano(), after+1), Null: null}
	_, err := vs.Coord.Apply(ctx, ino.Partition(), &namespace.Command{SetAttr: born})
	return types.IgnoreStale(err)
}
