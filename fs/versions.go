package fs

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// versionsFS adds the .versions directories to a filesystem.
type versionsFS struct {
	*filesystem
	known *nodeTable[history.VersionPath, versionNode]
}

// versionNode is a path that the kernel references.
type versionNode struct {
	history.VersionPath
	ino object.InodeID // of the version, or else dir
}

func savedVersionNode(p history.VersionPath, n versionNode) journal.Synthetic {
	return journal.Synthetic{Dir: uint64(p.Dir), Name: p.Name, Version: p.Version, Inode: n.ino}
}

func versionNodeOf(v journal.Synthetic) versionNode {
	return versionNode{history.VersionPath{Dir: object.InodeID(v.Dir), Name: v.Name, Version: v.Version}, v.Inode}
}

// withVersions adds .versions if the options ask for it, and serves the nodes of a predecessor that had it.
func withVersions(f *filesystem) fuse.RawFileSystem {
	if !f.opts.Versions && f.versionNodes.len() == 0 {
		return f
	}
	return &versionsFS{f, f.versionNodes}
}

// Forget drops kernel references.
func (v *versionsFS) Forget(id, nlookup uint64) {
	if !v.known.forget(id, nlookup) {
		v.filesystem.Forget(id, nlookup)
	}
}

// Lookup resolves .versions, unless a real entry has that name, and its contents.
func (v *versionsFS) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	n, ok := v.known.get(in.NodeId)
	p := history.VersionPath{Dir: n.Dir, Name: n.Name, Version: name}
	switch {
	case !ok:
		if st := v.filesystem.Lookup(cancel, in, name, out); st != fuse.ENOENT || name != history.VersionsDir || !v.opts.Versions {
			return st
		}
		*out, p = fuse.EntryOut{}, history.VersionPath{Dir: v.inodeID(in.NodeId)}
	case n.Name == "":
		p = history.VersionPath{Dir: n.Dir, Name: name}
	}
	r := v.request(cancel, in)
	defer r.end()
	ctx, done := v.client.Ops.Begin(r)
	defer done()
	ino, err := v.client.Versions.Find(ctx, p)
	if err == nil {
		err = v.versionAttr(ctx, p, ino, &out.Attr)
	}
	if err != nil {
		return status(err)
	}
	out.NodeId, out.Generation = v.known.remember(p, versionNode{p, ino}), v.known.generation
	out.Ino = out.NodeId
	out.SetEntryTimeout(min(v.opts.CacheTTL, metacache.ShortTTL))
	out.SetAttrTimeout(min(v.opts.CacheTTL, metacache.ShortTTL))
	return fuse.OK
}

func (v *versionsFS) versionAttr(ctx context.Context, p history.VersionPath, ino object.InodeID, a *fuse.Attr) error {
	n, err := v.client.VersionAttr(ctx, p, ino)
	if err == nil {
		v.opts.convertAttr(a, n)
		a.Nlink = n.Nlink
	}
	return err
}

// GetAttr implements stat(2).
func (v *versionsFS) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	n, ok := v.known.get(in.NodeId)
	if !ok {
		return v.filesystem.GetAttr(cancel, in, out)
	}
	r := v.request(cancel, &in.InHeader)
	defer r.end()
	if err := v.versionAttr(r, n.VersionPath, n.ino, &out.Attr); err != nil {
		return statusOfInode(err)
	}
	out.Ino = in.NodeId
	out.SetTimeout(min(v.opts.CacheTTL, metacache.ShortTTL))
	return fuse.OK
}

// OpenDir opens a listing.
func (v *versionsFS) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n, ok := v.known.get(in.NodeId)
	if !ok {
		return v.filesystem.OpenDir(cancel, in, out)
	}
	out.Fh = v.handles.addDir(in, v.openVersionDir(in.NodeId, n))
	return fuse.OK
}

func (f *filesystem) openVersionDir(id uint64, n versionNode) *client.Dir {
	parent := n.Dir
	if n.Name != "" {
		parent = object.InodeID(f.versionNodes.idOf(history.VersionPath{Dir: n.Dir}))
	}
	fetch := func(ctx context.Context, cursor string, limit int) ([]object.DirEntry, string, error) {
		return f.client.Versions.ReadDir(ctx, n.VersionPath, cursor, limit)
	}
	return f.client.OpenSyntheticDir(object.InodeID(id), parent, fetch)
}

// Open opens a version for reading. The kernel drops its pages each time, because page versions are
// tracked only under real inode IDs.
func (v *versionsFS) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	p, ok := v.known.get(in.NodeId)
	if !ok {
		return v.filesystem.Open(cancel, in, out)
	}
	r := v.request(cancel, &in.InHeader)
	defer r.end()
	opened, err := v.client.OpenVersion(r, p.ino)
	if err != nil {
		return statusOfInode(err)
	}
	v.fillOpen(&in.InHeader, out, v.newHandle(opened, in.Pid, in.Flags|syscall.O_NOATIME))
	return fuse.OK
}

// Readlink returns a link's target.
func (v *versionsFS) Readlink(cancel <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	return v.readlink(cancel, v.realHeader(in), in.NodeId < firstVersionNode)
}

// realHeader redirects a request for a version to its inode.
func (v *versionsFS) realHeader(in *fuse.InHeader) *fuse.InHeader {
	n, ok := v.known.get(in.NodeId)
	if !ok {
		return in
	}
	of := *in
	of.NodeId = v.kernel.NodeID(n.ino)
	return &of
}

// GetXAttr reads an extended attribute. ACLs apply to versions too.
func (v *versionsFS) GetXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	return v.filesystem.GetXAttr(cancel, v.realHeader(in), name, dest)
}

// ListXAttr lists extended attributes.
func (v *versionsFS) ListXAttr(cancel <-chan struct{}, in *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	return v.filesystem.ListXAttr(cancel, v.realHeader(in), dest)
}

// StatFs reports on the real directory.
func (v *versionsFS) StatFs(cancel <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	return v.filesystem.StatFs(cancel, v.realHeader(in), out)
}
