package fs

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lookupByHandle serves a lookup of "." or "..", which the kernel sends for a file handle
// (open_by_handle_at, NFS export) whose inode it has evicted. A file that needs a name to be
// modified, as in a versioned bucket, gets ESTALE and must be reopened by name.
func (f *filesystem) lookupByHandle(ctx context.Context, ino object.InodeID, name string, out *fuse.EntryOut) fuse.Status {
	if name == ".." && ino == f.root {
		return fuse.ENOENT
	}
	n, err := f.backend.GetAttr(ctx, ino)
	if err == nil && name == ".." {
		n, err = f.backend.GetAttr(ctx, n.Parent)
	}
	if err != nil {
		return statusOfInode(err)
	}
	// Its ID is the kernel's node ID for the mount's root.
	aboveRoot := n.ID == object.RootInode && n.ID != f.root
	if aboveRoot || f.files.isUnlinked(n) || n.Keeps && !n.IsDir() {
		return fuse.Status(syscall.ESTALE)
	}
	f.nodes.Remember(n.ID)
	f.attrs.fillStat(&out.Attr, f.files.overlay(n)) // no TTL: an event may have passed meanwhile
	if out.NodeId = f.nodeID(n.ID); n.ID != f.root {
		out.Generation = 1
	}
	return fuse.OK
}
