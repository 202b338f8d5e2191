package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// VersionID is the id of the version that an object's record is of; "" in a bucket that never kept versions.
func (n *Node) VersionID(root object.InodeID, i *object.Inode) string {
	return n.versions.VersionID(root, i)
}

// VersionOf is VersionID in a bucket that is known by its name.
func (n *Node) VersionOf(ctx context.Context, bucket string, i *object.Inode) string {
	return n.versions.VersionOf(ctx, bucket, i)
}

// VersioningOf says whether a bucket keeps versions; ever: it did at some time.
func (n *Node) VersioningOf(root object.InodeID) (enabled, ever bool) {
	return n.cluster.VersioningOf(root)
}

// Keeps reports whether a file is in a bucket that keeps versions now.
func (n *Node) Keeps(i *object.Inode) bool {
	return n.cluster.Keeps(i)
}

// LatestMarker is the id of the delete marker because of which a key leads to nothing, or "".
func (n *Node) LatestMarker(ctx context.Context, bucket, key string) string {
	return n.versions.LatestMarker(ctx, bucket, key)
}

// SetVersioning has a bucket keep what is replaced or deleted, or no longer: what it has kept stays.
func (n *Node) SetVersioning(ctx context.Context, bucket string, enabled bool) error {
	return n.buckets.SetVersioning(ctx, mutationOf(ctx), bucket, enabled)
}

// EarlierFiles lists the files of a directory that have earlier versions, removed ones too, in order of their names: each with the number of the latest of those versions.
func (n *Node) EarlierFiles(ctx context.Context, dir object.InodeID, after string, limit int) (list []object.DirEntry, next string, err error) {
	return n.history.EarlierFiles(ctx, dir, after, limit)
}

// EarlierVersions lists the versions of a file before the one that its name leads to, the latest first, each under its id and with its record; of a removed file all.
func (n *Node) EarlierVersions(ctx context.Context, dir object.InodeID, name, after string, limit int) (list []object.DirEntry, next string, err error) {
	return n.history.EarlierVersions(ctx, dir, name, after, limit)
}

// EarlierVersion finds one of EarlierVersions by its id.
func (n *Node) EarlierVersion(ctx context.Context, dir object.InodeID, name, id string) (*object.Inode, error) {
	return n.history.EarlierVersion(ctx, dir, name, id)
}

// Snap keeps the content of a file, which a name leads to, as a version, where its bucket keeps them: it is about to be changed in place.
func (n *Node) Snap(ctx context.Context, ino, dir object.InodeID, name string) error {
	return n.versions.Snap(ctx, ino, dir, name)
}

// DeleteMarked is Delete as S3 has it: where the bucket keeps versions, a delete marker becomes the latest one, also of a key that leads to nothing, and its id is returned.
func (n *Node) DeleteMarked(ctx context.Context, bucket, key string, c Conditions) (marker string, err error) {
	return n.history.DeleteMarked(ctx, mutationOf(ctx), bucket, key, c)
}

// Versions lists the versions of a bucket's objects.
func (n *Node) Versions(ctx context.Context, bucket string, o VersionOptions) (page VersionPage, err error) {
	return n.history.List(ctx, bucket, o)
}

// LocksOf says whether objects of a bucket can be locked, and for how long new ones are.
func (n *Node) LocksOf(root object.InodeID) (locks bool, r Retention) {
	return n.cluster.LocksOf(root)
}

// SetLocks lets objects of a bucket that keeps versions be locked, from now on and for ever, and sets how long new ones are.
func (n *Node) SetLocks(ctx context.Context, bucket string, r Retention) error {
	return n.buckets.SetLocks(ctx, mutationOf(ctx), bucket, r)
}

// Relock changes the lock of a file: its mode and time, its legal hold, or both.
func (n *Node) Relock(ctx context.Context, ino object.InodeID, retain *object.Retention, hold *bool) error {
	return n.files.Relock(ctx, mutationOf(ctx), ino, retain, hold)
}

// OpenVersion pins a version of an object for reading; "" is the one that the key leads to.
func (n *Node) OpenVersion(ctx context.Context, bucket, key, id string) (r *Reader, err error) {
	return n.versions.OpenVersion(ctx, bucket, key, id)
}

// StatVersion describes a version of an object: see OpenVersion.
func (n *Node) StatVersion(ctx context.Context, bucket, key, id string) (o Object, err error) {
	return n.versions.StatVersion(ctx, mutationOf(ctx), bucket, key, id)
}

// EndVersion removes a version that was listed, for good, unless it is not among the kept ones any more.
func (n *Node) EndVersion(ctx context.Context, root object.InodeID, v Version) error {
	return n.history.EndVersion(ctx, mutationOf(ctx), root, v)
}

// DeleteVersion removes a version for good, and tells whether it was a delete marker.
func (n *Node) DeleteVersion(ctx context.Context, bucket, key, id string) (marker bool, err error) {
	return n.history.DeleteVersion(ctx, mutationOf(ctx), bucket, key, id)
}
