package fs

import (
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// readOnlyGuard refuses every modification of a synthetic node with EROFS, even for root.
type readOnlyGuard struct {
	fuse.RawFileSystem
	syntheticRoot bool // a snapshot is mounted, which a remount must not make writable
	// readOnlyExport extends the guard to all nodes. To break leases, such a mount has a writable
	// superblock, which a bind mount could otherwise expose.
	readOnlyExport bool
}

func (g readOnlyGuard) unlessSynthetic(do func() fuse.Status, ids ...uint64) fuse.Status {
	if g.syntheticRoot || g.readOnlyExport || slices.ContainsFunc(ids, isSynthetic) {
		return fuse.EROFS
	}
	return do()
}

// Lookup refuses file handles, because synthetic IDs last only while the kernel references them. A
// mounted snapshot has no others.
func (g readOnlyGuard) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if (g.syntheticRoot || in.NodeId >= firstVersionNode) && (name == "." || name == "..") {
		return fuse.Status(syscall.ESTALE)
	}
	return g.RawFileSystem.Lookup(cancel, in, name, out)
}

func (g readOnlyGuard) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if (g.readOnlyExport || isSynthetic(in.NodeId)) && (in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY || in.Flags&syscall.O_TRUNC != 0) {
		return fuse.EROFS
	}
	return g.RawFileSystem.Open(cancel, in, out)
}

func (g readOnlyGuard) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.SetAttr(cancel, in, out) }, in.NodeId)
}

func (g readOnlyGuard) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.SetXAttr(cancel, in, name, data) }, in.NodeId)
}

func (g readOnlyGuard) RemoveXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.RemoveXAttr(cancel, in, name) }, in.NodeId)
}

func (g readOnlyGuard) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Mknod(cancel, in, name, out) }, in.NodeId)
}

func (g readOnlyGuard) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Mkdir(cancel, in, name, out) }, in.NodeId)
}

func (g readOnlyGuard) Symlink(cancel <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Symlink(cancel, in, target, name, out) }, in.NodeId)
}

func (g readOnlyGuard) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Create(cancel, in, name, out) }, in.NodeId)
}

func (g readOnlyGuard) Tmpfile(cancel <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Tmpfile(cancel, in, out) }, in.NodeId)
}

func (g readOnlyGuard) Unlink(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Unlink(cancel, in, name) }, in.NodeId)
}

func (g readOnlyGuard) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Rmdir(cancel, in, name) }, in.NodeId)
}

func (g readOnlyGuard) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Link(cancel, in, name, out) }, in.NodeId, in.Oldnodeid)
}

func (g readOnlyGuard) Rename(cancel <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	return g.unlessSynthetic(func() fuse.Status { return g.RawFileSystem.Rename(cancel, in, name, newName) }, in.NodeId, in.Newdir)
}
