package fs

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lookupNumber answers a lookup of "." or "..", which the kernel sends for a file handle (open_by_handle_at, an NFS export) whose inode
// it has forgotten. A file that needs a name to be changed, as where versions are kept, has to be opened by one again: ESTALE.
func (f *filesystem) lookupNumber(ctx context.Context, ino object.InodeID, name string, out *fuse.EntryOut) fuse.Status {
	if name == ".." && ino == f.root {
		return fuse.ENOENT
	}
	n, err := f.b.GetAttr(ctx, ino)
	if err == nil && name == ".." {
		n, err = f.b.GetAttr(ctx, n.Parent)
	}
	if err != nil {
		return statusOfInode(err)
	}
	beyond := n.ID == object.RootInode && n.ID != f.root // its number is the kernel's for the mounted directory
	if beyond || f.nameless(n) || n.Keeps && !n.IsDir() {
		return fuse.Status(syscall.ESTALE)
	}
	f.nodes.remember(n.ID)
	f.stat(&out.Attr, f.seen(n)) // believed for no time: an event of it may have passed meanwhile
	if out.NodeId = f.node(n.ID); n.ID != f.root {
		out.Generation = 1
	}
	return fuse.OK
}
