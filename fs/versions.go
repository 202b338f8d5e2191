package fs

import (
	"context"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// versionsName is an unlisted directory in every directory, holding noncurrent versions as
// .versions/NAME/TIME-ID. A real entry of that name takes precedence.
const versionsName = ".versions"

// versionTime formats the time, in UTC, at which a version got its name, so that names sort by it.
const versionTime = "20060102T150405.000000000Z"

// versionsFS adds the .versions directories to a filesystem.
type versionsFS struct {
	*filesystem
	known *nodeTable[versionPath, versionNode]
}

// versionPath is a location inside .versions.
type versionPath struct {
	dir     object.InodeID // the parent of .versions
	name    string         // a file that has versions; "" for .versions itself
	version string         // one version; "" for the directory of all
}

// versionNode is a versionPath that the kernel references.
type versionNode struct {
	versionPath
	ino object.InodeID // of the version, or else dir
}

// withVersions adds .versions, if the options ask for it.
func withVersions(f *filesystem) fuse.RawFileSystem {
	if !f.opts.Versions {
		return f
	}
	return &versionsFS{f, newNodeTable[versionPath, versionNode](firstVersionNode, firstSnapshotNode)}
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
	p := versionPath{dir: n.dir, name: n.name, version: name}
	switch {
	case !ok:
		if st := v.filesystem.Lookup(cancel, in, name, out); st != fuse.ENOENT || name != versionsName {
			return st
		}
		*out, p = fuse.EntryOut{}, versionPath{dir: v.inodeID(in.NodeId)}
	case n.name == "":
		p = versionPath{dir: n.dir, name: name}
	}
	ctx, done := v.begin(caller{cancel, in.Pid})
	defer done()
	ino, err := v.find(ctx, p)
	if err == nil {
		err = v.versionAttr(ctx, p, ino, &out.Attr)
	}
	if err != nil {
		return status(err)
	}
	out.NodeId, out.Generation = v.known.remember(p, versionNode{p, ino}), v.known.generation
	out.Ino = out.NodeId
	out.SetEntryTimeout(min(v.opts.CacheTTL, icache.ShortTTL))
	out.SetAttrTimeout(min(v.opts.CacheTTL, icache.ShortTTL))
	return fuse.OK
}

// find returns the inode at a path, or KindNotFound.
func (v *versionsFS) find(ctx context.Context, p versionPath) (object.InodeID, error) {
	missing := object.Errorf(object.KindNotFound, "there is no such version")
	switch {
	case p.name == "":
		_, _, err := v.backend.EarlierFiles(ctx, p.dir, "", 1)
		return p.dir, err
	case p.version == "":
		list, _, err := v.backend.EarlierVersions(ctx, p.dir, p.name, "", 1)
		if err == nil && len(list) == 0 {
			err = missing
		}
		return p.dir, err
	}
	_, id, _ := strings.Cut(p.version, "-")
	if id == "" {
		return 0, missing
	}
	n, err := v.backend.EarlierVersion(ctx, p.dir, p.name, id)
	if err == nil && versionName(n, id) != p.version {
		err = missing
	}
	if err != nil {
		return 0, err
	}
	return n.ID, nil
}

// versionName returns the file name of a version.
func versionName(n *object.Inode, id string) string {
	return time.Unix(0, n.Btime).UTC().Format(versionTime) + "-" + id
}

// versionAttr fills in a path's attributes. A version has its own permissions, and the listings
// have those of the real directory, so that deleting a hidden name does not expose it.
func (v *versionsFS) versionAttr(ctx context.Context, p versionPath, ino object.InodeID, a *fuse.Attr) error {
	n, err := v.attrs.getattr(ctx, ino)
	if err != nil {
		return err
	}
	v.attrs.fillAttr(a, n)
	a.Mode &^= 0o7222
	a.Nlink = 1
	if p.version == "" {
		a.Nlink, a.Size, a.Blocks = 2, 0, 0
	}
	return nil
}

// GetAttr implements stat(2).
func (v *versionsFS) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	n, ok := v.known.get(in.NodeId)
	if !ok {
		return v.filesystem.GetAttr(cancel, in, out)
	}
	ctx, done := v.begin(caller{cancel, in.Pid})
	defer done()
	if err := v.versionAttr(ctx, n.versionPath, n.ino, &out.Attr); err != nil {
		return statusOfInode(err)
	}
	out.Ino = in.NodeId
	out.SetTimeout(min(v.opts.CacheTTL, icache.ShortTTL))
	return fuse.OK
}

// OpenDir opens a listing.
func (v *versionsFS) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n, ok := v.known.get(in.NodeId)
	if !ok {
		return v.filesystem.OpenDir(cancel, in, out)
	}
	d := &dirHandle{ino: object.InodeID(in.NodeId), fetch: func(ctx context.Context, cursor string, limit int) ([]object.DirEntry, string, error) {
		return v.list(ctx, n.versionPath, cursor, limit)
	}}
	if d.parent = n.dir; n.name != "" {
		d.parent = object.InodeID(v.known.idOf(versionPath{dir: n.dir}))
	}
	v.dirs.rewind(d)
	out.Fh = v.handles.add(d)
	return fuse.OK
}

// list returns one page of a directory, without attributes.
func (v *versionsFS) list(ctx context.Context, p versionPath, cursor string, limit int) (shown []object.DirEntry, next string, err error) {
	var all []object.DirEntry
	if p.name == "" {
		all, next, err = v.backend.EarlierFiles(ctx, p.dir, cursor, limit)
	} else {
		all, next, err = v.backend.EarlierVersions(ctx, p.dir, p.name, cursor, limit)
	}
	for _, e := range all {
		entry := object.DirEntry{Dentry: object.Dentry{Name: e.Name, Type: object.TypeDirectory}}
		if p.name != "" {
			entry.Name, entry.Type = versionName(e.Attr, e.Name), e.Attr.Type
		}
		if legalName(entry.Name) {
			shown = append(shown, entry)
		}
	}
	return shown, next, err
}

// Open opens a version for reading. The kernel drops its pages each time, because page versions are
// tracked only under real inode IDs.
func (v *versionsFS) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	p, ok := v.known.get(in.NodeId)
	if !ok {
		return v.filesystem.Open(cancel, in, out)
	}
	ctx, done := v.begin(caller{cancel, in.Pid})
	defer done()
	n, err := v.backend.GetAttr(ctx, p.ino)
	if err != nil {
		return statusOfInode(err)
	}
	h := v.files.newHandle(n, in.Flags)
	out.Fh, out.OpenFlags = v.handles.add(h), out.OpenFlags|h.openFlags()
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
	of.NodeId = v.nodeID(n.ino)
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
