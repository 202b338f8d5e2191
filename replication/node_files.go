package replication

import (
	"context"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lookup is the inode under a name: the directory, where a file and a directory of that name stand side by side.
func (n *Node) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	return n.paths.Lookup(ctx, dir, name)
}

// Resolve walks a path of a bucket ("" is its root) to its inode, following no symlink.
func (n *Node) Resolve(ctx context.Context, bucket, path string) (*object.Inode, error) {
	return n.paths.Resolve(ctx, bucket, path)
}

// GetAttr is the record of an inode; KindStale when it is gone.
func (n *Node) GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error) {
	return n.coord.GetAttr(ctx, ino)
}

// SetAttr changes attributes, and the size, in one step.
func (n *Node) SetAttr(ctx context.Context, ino object.InodeID, a SetAttr) (*object.Inode, error) {
	return n.files.SetAttr(ctx, mutationOf(ctx), ino, a)
}

// ReadDir returns up to limit entries behind a cursor ("" starts) in name order, and the next cursor ("" at the end).
func (n *Node) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	return n.paths.ReadDir(ctx, dir, cursor, limit, plus)
}

// AllEntries is ReadDir with plus, and with all that it leaves out: files beside directories of their names, and names whose inode is gone, without Attr.
func (n *Node) AllEntries(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	return n.paths.AllEntries(ctx, dir, cursor, limit)
}

// Create makes a new node (mkdir, mknod, symlink, open with O_CREAT).
func (n *Node) Create(ctx context.Context, dir object.InodeID, name string, node NewNode, exclusive bool) (*object.Inode, bool, error) {
	return n.files.Create(ctx, mutationOf(ctx), dir, name, node, exclusive)
}

// CreateWith creates a regular file with its whole content and attributes in one step, durable when it returns.
func (n *Node) CreateWith(ctx context.Context, dir object.InodeID, name string, node NewNode, body io.Reader, o WriteOptions) (*object.Inode, error) {
	return n.files.CreateWith(ctx, mutationOf(ctx), dir, name, node, body, o)
}

// Link gives an inode one more name.
func (n *Node) Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error) {
	return n.files.Link(ctx, mutationOf(ctx), ino, dir, name)
}

// Unlink removes a name that does not lead to a directory.
func (n *Node) Unlink(ctx context.Context, dir object.InodeID, name string) error {
	return n.files.Unlink(ctx, mutationOf(ctx), dir, name)
}

// Rmdir removes an empty directory.
func (n *Node) Rmdir(ctx context.Context, dir object.InodeID, name string) error {
	return n.dentries.Rmdir(ctx, mutationOf(ctx), dir, name)
}

// SetXattr sets an extended attribute; create and replace as XATTR_CREATE and XATTR_REPLACE.
func (n *Node) SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error {
	return n.files.SetXattr(ctx, mutationOf(ctx), ino, name, value, create, replace)
}

// RemoveXattr removes an extended attribute; KindNoAttr when there is none.
func (n *Node) RemoveXattr(ctx context.Context, ino object.InodeID, name string) error {
	return n.files.RemoveXattr(ctx, mutationOf(ctx), ino, name)
}

// Hold keeps files alive while a session has them open, until Release or until it is not renewed (by Hold of the same files) for the lease period, at this node or at another.
func (n *Node) Hold(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	return n.openFiles.Hold(ctx, session, inos)
}

// Release ends holds.
func (n *Node) Release(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	return n.openFiles.Release(ctx, session, inos)
}

// Write changes bytes in place: durable and visible at once when it returns.
func (n *Node) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o WriteOptions) (*object.Inode, int64, error) {
	return n.files.Write(ctx, mutationOf(ctx), ino, off, body, o)
}

// Punch makes a hole of [off, off+length), which may be empty.
func (n *Node) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	return n.files.Punch(ctx, mutationOf(ctx), ino, off, length, grow)
}

// CopyRange shares bytes of src with dst and moves no data.
func (n *Node) CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error) {
	return n.files.CopyRange(ctx, mutationOf(ctx), src, srcOff, dst, dstOff, length)
}

// Draft makes a draft of a regular file: an empty file without a name, to be written and read by its number, of which the file shows nothing until Publish.
func (n *Node) Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return n.files.Draft(ctx, mutationOf(ctx), ino)
}

// Publish cuts a file at a.Size, if that is given, lays what its draft holds over it, makes it at least size long, sets the other attributes, and ends the draft.
func (n *Node) Publish(ctx context.Context, ino, draft object.InodeID, size int64, a SetAttr) (*object.Inode, error) {
	return n.files.Publish(ctx, mutationOf(ctx), ino, draft, size, a)
}

// Discard ends a draft, and returns the record of its file, which stays as it is.
func (n *Node) Discard(ctx context.Context, ino, draft object.InodeID) (*object.Inode, error) {
	return n.files.Discard(ctx, mutationOf(ctx), ino, draft)
}

// Seek is the first offset from off on that has data, or that has none (hole): the end of the file is one.
func (n *Node) Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error) {
	return n.content.Seek(ctx, ino, off, block, hole)
}

// OpenInode pins the current version of a regular file for reading.
func (n *Node) OpenInode(ctx context.Context, ino object.InodeID) (*Reader, error) {
	return n.content.OpenInode(ctx, ino)
}

// OpenInodeAt is OpenInode for who will read [from, to) first: where those bytes are is learned from the same view of the partition, which may lie with another node.
func (n *Node) OpenInodeAt(ctx context.Context, ino object.InodeID, from, to int64) (*Reader, error) {
	return n.content.OpenInodeAt(ctx, ino, from, to)
}

// Tmpfile makes a regular file without a name, which the session holds, in the partition of the directory that it inherits of.
func (n *Node) Tmpfile(ctx context.Context, session object.ClientID, dir object.InodeID, node NewNode, linkable bool) (*object.Inode, error) {
	return n.files.Tmpfile(ctx, session, dir, node, linkable)
}

// Accessed notes when files were read last, where they have the atime still that was seen then.
func (n *Node) Accessed(ctx context.Context, reads []Access) error {
	return n.files.Accessed(ctx, reads)
}

// MountEntries is ReadDir with an alias for each entry that no path can name.
func (n *Node) MountEntries(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	return n.paths.MountEntries(ctx, dir, cursor, limit, plus)
}

// DirHomes are the root directories of the buckets that a directory stands in: one, or, while it or one above it is being moved from one bucket to another, both.
func (n *Node) DirHomes(ctx context.Context, dir object.InodeID) (roots []object.InodeID, err error) {
	return n.paths.DirHomes(ctx, dir)
}

// FileHomes is DirHomes for what is no directory and has a name in one: the one it is said to have, or another.
func (n *Node) FileHomes(ctx context.Context, ino object.InodeID, at object.Spot) (roots []object.InodeID, err error) {
	return n.paths.FileHomes(ctx, ino, at)
}

// BucketAt is the name of the bucket with a root directory.
func (n *Node) BucketAt(ctx context.Context, root object.InodeID) (string, error) {
	return n.paths.BucketAt(ctx, root)
}

// Lock takes a lock on an inode for the session of ctx's token, in place of what its owner has in its range (l.Session is not looked at).
func (n *Node) Lock(ctx context.Context, ino object.InodeID, l object.Lock, wait time.Duration) (LockAnswer, error) {
	return n.locks.Lock(ctx, mutationOf(ctx), ino, l, wait)
}

// CancelLock ends the Lock of ctx's token, which waits no longer: granted, if it had been before; else it never will be.
func (n *Node) CancelLock(ctx context.Context, ino object.InodeID) (granted bool, err error) {
	return n.locks.CancelLock(ctx, mutationOf(ctx), ino)
}

// Unlock gives up what the owner has in the range of l, for the session of ctx's token.
func (n *Node) Unlock(ctx context.Context, ino object.InodeID, l object.Lock) error {
	return n.locks.Unlock(ctx, mutationOf(ctx), ino, l)
}

// TestLock is a lock that is in the way of l, nil when there is none.
func (n *Node) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (conflict *object.Lock, err error) {
	return n.locks.TestLock(ctx, ino, l)
}

// OpenLease registers a session, so that it may lock, and returns for how long: RenewLease within that time, counted from before the call, or the session is ended: no change under its tokens is made from then on (KindSessionEnded), and its locks go.
func (n *Node) OpenLease(ctx context.Context, s object.ClientID) (time.Duration, error) {
	return n.locks.OpenLease(ctx, s)
}

// RenewLease begins a session's lease anew, at the moment of the call.
func (n *Node) RenewLease(ctx context.Context, s object.ClientID) (time.Duration, error) {
	return n.locks.RenewLease(ctx, s)
}

// CloseLease ends a session for good, whatever it has locked; its locks go soon after.
func (n *Node) CloseLease(ctx context.Context, s object.ClientID) error {
	return n.locks.CloseLease(ctx, s)
}

// Subscribe starts a stream of changes behind the given positions (partition → index); of a partition that is not named, from now on.
func (n *Node) Subscribe(since map[object.PartitionID]uint64) *Subscription {
	return n.events.Subscribe(since)
}

// Behind reports whether changes may be made of which subscribers hear late: a replica here has lost its leader, as all do within two seconds on a node that is cut off, or no other node tells of a partition that is not here.
func (n *Node) Behind() bool {
	return n.events.Behind()
}

// Happened reports whether the mutation of ctx's token succeeded in an earlier attempt.
func (n *Node) Happened(ctx context.Context) (bool, error) {
	return n.coord.Happened(ctx, mutationOf(ctx))
}

// Rename moves a name, as renameat2: over what the new name leads to (a file over a file, a directory over an empty directory), in one step.
func (n *Node) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f RenameFlags) error {
	return n.rename.Rename(ctx, mutationOf(ctx), dir, name, newDir, newName, f)
}

// RenameObject moves an object or, with keys that end in "/", a directory with all that is under it, at a cost that does not depend on that.
func (n *Node) RenameObject(ctx context.Context, bucket, key, newBucket, newKey string, f RenameFlags) error {
	return n.rename.RenameObject(ctx, mutationOf(ctx), bucket, key, newBucket, newKey, f)
}
