package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// VersionID returns the version id of an object's record, or "" in a bucket that was never
// versioned.
func (n *Node) VersionID(root object.InodeID, i *object.Inode) string {
	return n.versions.VersionID(root, i)
}

// VersionOf is VersionID for a bucket's name.
func (n *Node) VersionOf(ctx context.Context, bucket string, i *object.Inode) string {
	return n.versions.VersionOf(ctx, bucket, i)
}

// VersioningOf reports whether a bucket is versioned, and whether it ever was.
func (n *Node) VersioningOf(root object.InodeID) (enabled, ever bool) {
	return n.cluster.VersioningOf(root)
}

// Keeps reports whether a file is saved as a version before it is changed in place.
func (n *Node) Keeps(i *object.Inode) bool {
	return n.cluster.IsVersioned(i)
}

// LatestMarker returns the id of the delete marker that hides a key, or "".
func (n *Node) LatestMarker(ctx context.Context, bucket, key string) string {
	id, _ := byKey(ctx, n, bucket, func(base *SnapshotTree) (string, error) {
		newest, _, err := base.FindNoncurrent(ctx, key, "")
		return versions.MarkerAbove(newest), err
	}, func() (string, error) { return n.versions.LatestMarker(ctx, bucket, key), nil })
	return id
}

// SetVersioning enables or suspends versioning in a bucket.
func (n *Node) SetVersioning(ctx context.Context, bucket string, enabled bool) error {
	return n.buckets.SetVersioning(ctx, mutationOf(ctx), bucket, enabled)
}

// EarlierFiles lists the files of a directory that have noncurrent versions.
func (n *Node) EarlierFiles(ctx context.Context, dir object.InodeID, after string, limit int) (list []object.DirEntry, next string, err error) {
	return n.history.FilesWithVersions(ctx, dir, after, limit)
}

// EarlierVersions lists the noncurrent versions of a file, newest first.
func (n *Node) EarlierVersions(ctx context.Context, dir object.InodeID, name, after string, limit int) (list []object.DirEntry, next string, err error) {
	return n.history.NoncurrentVersions(ctx, dir, name, after, limit)
}

// EarlierVersion returns one of EarlierVersions by its id.
func (n *Node) EarlierVersion(ctx context.Context, dir object.InodeID, name, id string) (*object.Inode, error) {
	return n.history.NoncurrentVersion(ctx, dir, name, id)
}

// NeedsSnap reports whether a client must call Snap before it changes a file in place.
func (n *Node) NeedsSnap(ctx context.Context, file *object.Inode) (bool, error) {
	return n.versions.NeedsSnapshot(ctx, file)
}

// CheckWritable returns the refusal that any change of a file's content would get, such as for an object
// lock, or nil.
func (n *Node) CheckWritable(file *object.Inode) error { return n.files.CheckWritable(file) }

// Snap keeps a file's content as a version before the file is changed in place.
func (n *Node) Snap(ctx context.Context, ino, dir object.InodeID, name string) error {
	return n.files.Snapshot(ctx, ino, dir, name)
}

// SnapLocked keeps a locked file's content and lock as a version, so that the file can be changed in place.
func (n *Node) SnapLocked(ctx context.Context, ino, dir object.InodeID, name string) error {
	return n.files.SnapshotLocked(ctx, ino, dir, name)
}

// DeleteMarked is Delete as in S3: in a versioned bucket it adds a delete marker.
func (n *Node) DeleteMarked(ctx context.Context, bucket, key string, c Conditions) (marker string, err error) {
	return n.objects.DeleteWithMarker(ctx, mutationOf(ctx), bucket, key, c)
}

// Versions lists the versions of a bucket's objects.
func (n *Node) Versions(ctx context.Context, bucket string, o VersionOptions) (page VersionPage, err error) {
	return repeatIfViewLost(func() (VersionPage, error) { return n.history.List(ctx, bucket, o) })
}

// LocksOf reports whether a bucket has object lock, and returns its default retention.
func (n *Node) LocksOf(root object.InodeID) (locks bool, r Retention) {
	return n.cluster.ObjectLockOf(root)
}

// SetLocks enables object lock in a versioned bucket for good, and sets its default retention.
func (n *Node) SetLocks(ctx context.Context, bucket string, r Retention) error {
	return n.buckets.SetLocks(ctx, mutationOf(ctx), bucket, r)
}

// SetMountRetention sets whether a file without a retention gets the bucket's default one when it becomes
// a noncurrent version. Until then it stays writable, and cannot be deleted by its version ID.
func (n *Node) SetMountRetention(ctx context.Context, bucket string, on bool) error {
	return n.buckets.SetMountRetention(ctx, mutationOf(ctx), bucket, on)
}

// Relock changes a file's retention, its legal hold, or both.
func (n *Node) Relock(ctx context.Context, ino object.InodeID, retain *object.Retention, hold *bool) error {
	return n.files.SetObjectLock(ctx, mutationOf(ctx), ino, retain, hold)
}

// RelockVersion is Relock for a version of an object, which may pass from one inode to another.
func (n *Node) RelockVersion(ctx context.Context, bucket, key, id string, retain *object.Retention, hold *bool) error {
	return n.history.SetObjectLock(ctx, mutationOf(ctx), bucket, key, id, retain, hold)
}

// SetVersionXattr sets the attribute with the tags or the S3 ACL of a version, which may pass from one
// inode to another. A nil value removes the attribute, if it exists.
func (n *Node) SetVersionXattr(ctx context.Context, bucket, key, id, name string, value []byte) error {
	return n.history.SetXattr(ctx, mutationOf(ctx), bucket, key, id, name, value)
}

// OpenVersion pins a version of an object ("": the current one) for reading.
func (n *Node) OpenVersion(ctx context.Context, bucket, key, id string) (r *Reader, err error) {
	return readByKey(ctx, n, bucket, func(base *SnapshotTree) (*Reader, error) { return n.openShown(ctx, base, key, id) },
		func() (*Reader, error) { return n.versions.OpenVersion(ctx, bucket, key, id) })
}

// StatVersion describes a version of an object.
func (n *Node) StatVersion(ctx context.Context, bucket, key, id string) (o Object, err error) {
	return readByKey(ctx, n, bucket, func(base *SnapshotTree) (Object, error) { return base.AtVersion(id).Stat(ctx, key) },
		func() (Object, error) { return n.versions.StatVersion(ctx, mutationOf(ctx), bucket, key, id) })
}

// EndVersion deletes a listed version for good, if it is still noncurrent.
func (n *Node) EndVersion(ctx context.Context, root object.InodeID, v Version) error {
	return n.history.ExpireVersion(ctx, mutationOf(ctx), root, v)
}

// DeleteVersion deletes a version for good, and reports whether it was a delete marker.
func (n *Node) DeleteVersion(ctx context.Context, bucket, key, id string) (marker bool, err error) {
	return n.DeleteVersionIf(ctx, bucket, key, id, Conditions{})
}

// DeleteVersionIf is DeleteVersion on conditions, to which a delete marker is an object that does not exist.
func (n *Node) DeleteVersionIf(ctx context.Context, bucket, key, id string, c Conditions) (marker bool, err error) {
	return n.history.DeleteVersion(ctx, mutationOf(ctx), bucket, key, id, c)
}

// ConfirmSettings returns once this node knows every acknowledged change of versioning, encryption
// and webhooks. It needs only the partition of ino.
func (n *Node) ConfirmSettings(ctx context.Context, ino object.InodeID) error {
	return n.coord.ConfirmSettingsIn(ctx, ino.Partition())
}
