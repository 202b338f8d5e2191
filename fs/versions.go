package fs

import (
	"context"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// versionsName is a directory in each directory, in no listing, with the earlier versions of the files there: .versions/NAME/TIME-ID.
// One of that name in the cluster goes before it.
const versionsName = ".versions"

// versionTime is how their names begin, in UTC: they sort by when a version came to its name.
const versionTime = "20060102T150405.000000000Z"

// firstPast and what follows are node ids of what is in those directories: no inode has such a number.
const firstPast = 1 << 63

// versioned is the filesystem with those directories. Nothing in them can be changed, root included.
type versioned struct {
	*filesystem

	mu    sync.Mutex // guards what follows
	last  uint64
	nodes map[uint64]*pastNode // that the kernel knows
	ids   map[past]uint64
}

// past is a place in them.
type past struct {
	dir     object.InodeID // that .versions stands in
	name    string         // of a file that has versions; "": .versions itself
	version string         // one of them; "": the directory with all
}

// pastNode is what the kernel knows of one.
type pastNode struct {
	past
	ino     object.InodeID // of the version, else past.dir
	lookups uint64         // as in node
}

// withVersions is what the kernel is shown.
func withVersions(f *filesystem) fuse.RawFileSystem {
	if !f.o.Versions {
		return f
	}
	return &versioned{filesystem: f, last: firstPast, nodes: map[uint64]*pastNode{}, ids: map[past]uint64{}}
}

// at is the node of an id, where that is of the past.
func (v *versioned) at(id uint64) (n pastNode, ok bool) {
	if id <= firstPast || id >= statsNode {
		return n, false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if known := v.nodes[id]; known != nil {
		n = *known
	}
	return n, true
}

// remember gives a place its id, and counts one more reference of the kernel.
func (v *versioned) remember(p past, ino object.InodeID) uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	id := v.ids[p]
	if id == 0 {
		v.last++
		id = v.last
		v.ids[p], v.nodes[id] = id, &pastNode{past: p}
	}
	v.nodes[id].ino = ino
	v.nodes[id].lookups++
	return id
}

// Forget takes references back.
func (v *versioned) Forget(id, nlookup uint64) {
	if _, ok := v.at(id); !ok {
		v.filesystem.Forget(id, nlookup)
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if n := v.nodes[id]; n != nil {
		if n.lookups -= min(nlookup, n.lookups); n.lookups == 0 {
			delete(v.nodes, id)
			delete(v.ids, n.past)
		}
	}
}

// Lookup finds .versions where there is nothing else of that name, and what is in it.
func (v *versioned) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	n, ok := v.at(in.NodeId)
	p := past{dir: n.dir, name: n.name, version: name}
	switch {
	case in.NodeId >= firstPast && (name == "." || name == ".."):
		return fuse.Status(syscall.ESTALE) // a file handle: these numbers last only while the kernel knows them
	case !ok:
		if st := v.filesystem.Lookup(cancel, in, name, out); st != fuse.ENOENT || name != versionsName {
			return st
		}
		*out, p = fuse.EntryOut{}, past{dir: v.inode(in.NodeId)}
	case n.name == "":
		p = past{dir: n.dir, name: name}
	}
	ctx, done := v.begin(caller{cancel, in.Pid})
	defer done()
	ino, err := v.find(ctx, p)
	if err == nil {
		err = v.pastAttr(ctx, p, ino, &out.Attr)
	}
	if err != nil {
		return status(err)
	}
	out.NodeId, out.Generation = v.remember(p, ino), 1
	out.Ino = out.NodeId
	out.SetEntryTimeout(min(v.o.CacheTTL, unheardTTL))
	out.SetAttrTimeout(min(v.o.CacheTTL, unheardTTL))
	return fuse.OK
}

// find is the inode behind a place. KindNotFound: there is nothing.
func (v *versioned) find(ctx context.Context, p past) (object.InodeID, error) {
	missing := object.Errorf(object.KindNotFound, "there is no such version")
	switch {
	case p.name == "":
		_, _, err := v.b.EarlierFiles(ctx, p.dir, "", 1)
		return p.dir, err
	case p.version == "":
		list, _, err := v.b.EarlierVersions(ctx, p.dir, p.name, "", 1)
		if err == nil && len(list) == 0 {
			err = missing
		}
		return p.dir, err
	}
	_, id, _ := strings.Cut(p.version, "-")
	if id == "" {
		return 0, missing
	}
	n, err := v.b.EarlierVersion(ctx, p.dir, p.name, id)
	if err == nil && pastName(n, id) != p.version {
		err = missing
	}
	if err != nil {
		return 0, err
	}
	return n.ID, nil
}

// pastName is the name of a version.
func pastName(n *object.Inode, id string) string {
	return time.Unix(0, n.Btime).UTC().Format(versionTime) + "-" + id
}

// pastAttr is what a place looks like: who may read a version is up to its own mode, and who may look for them up to that of their directory.
func (v *versioned) pastAttr(ctx context.Context, p past, ino object.InodeID, a *fuse.Attr) error {
	n, err := v.getattr(ctx, ino)
	if err != nil {
		return err
	}
	v.attr(a, n)
	a.Mode &^= 0o7222
	a.Nlink = 1
	if p.version == "" {
		a.Nlink, a.Size, a.Blocks = 2, 0, 0
	}
	return nil
}

// GetAttr is stat(2).
func (v *versioned) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	n, ok := v.at(in.NodeId)
	if !ok {
		return v.filesystem.GetAttr(cancel, in, out)
	}
	ctx, done := v.begin(caller{cancel, in.Pid})
	defer done()
	if err := v.pastAttr(ctx, n.past, n.ino, &out.Attr); err != nil {
		return statusOfInode(err)
	}
	out.Ino = in.NodeId
	out.SetTimeout(min(v.o.CacheTTL, unheardTTL))
	return fuse.OK
}

// OpenDir opens a listing.
func (v *versioned) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n, ok := v.at(in.NodeId)
	if !ok {
		return v.filesystem.OpenDir(cancel, in, out)
	}
	d := &dirHandle{ino: object.InodeID(in.NodeId), ask: func(ctx context.Context, cursor string) ([]object.DirEntry, string, error) {
		return v.list(ctx, n.past, cursor)
	}}
	if d.parent = n.dir; n.name != "" {
		v.mu.Lock()
		d.parent = object.InodeID(v.ids[past{dir: n.dir}])
		v.mu.Unlock()
	}
	v.rewind(d)
	out.Fh = v.handles.add(d)
	return fuse.OK
}

// list is a page of a directory, without attributes.
func (v *versioned) list(ctx context.Context, p past, cursor string) (shown []object.DirEntry, next string, err error) {
	var all []object.DirEntry
	if p.name == "" {
		all, next, err = v.b.EarlierFiles(ctx, p.dir, cursor, pageSize)
	} else {
		all, next, err = v.b.EarlierVersions(ctx, p.dir, p.name, cursor, pageSize)
	}
	for _, e := range all {
		entry := object.DirEntry{Dentry: object.Dentry{Name: e.Name, Type: object.TypeDirectory}}
		if p.name != "" {
			entry.Name, entry.Type = pastName(e.Attr, e.Name), e.Attr.Type
		}
		if legalName(entry.Name) {
			shown = append(shown, entry)
		}
	}
	return shown, next, err
}

// Open opens a version for reading. The kernel's pages of it are dropped each time: what this mount notes of pages is of inodes.
func (v *versioned) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	p, ok := v.at(in.NodeId)
	switch {
	case !ok:
		return v.filesystem.Open(cancel, in, out)
	case in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY || in.Flags&syscall.O_TRUNC != 0:
		return fuse.EROFS
	}
	ctx, done := v.begin(caller{cancel, in.Pid})
	defer done()
	n, err := v.b.GetAttr(ctx, p.ino)
	if err != nil {
		return statusOfInode(err)
	}
	h := v.newHandle(n, in.Flags)
	out.Fh, out.OpenFlags = v.handles.add(h), out.OpenFlags|h.openFlags()
	return fuse.OK
}

// Readlink returns a link's target.
func (v *versioned) Readlink(cancel <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	return v.readlink(cancel, v.real(in), in.NodeId < firstPast)
}

// real is a request about a version as one about its inode.
func (v *versioned) real(in *fuse.InHeader) *fuse.InHeader {
	n, ok := v.at(in.NodeId)
	if !ok {
		return in
	}
	of := *in
	of.NodeId = v.node(n.ino)
	return &of
}

// GetXAttr reads an extended attribute: an access list says who may read a version, too.
func (v *versioned) GetXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	return v.filesystem.GetXAttr(cancel, v.real(in), name, dest)
}

// ListXAttr lists them.
func (v *versioned) ListXAttr(cancel <-chan struct{}, in *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	return v.filesystem.ListXAttr(cancel, v.real(in), dest)
}

// StatFs is as in the directory that .versions stands in.
func (v *versioned) StatFs(cancel <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	return v.filesystem.StatFs(cancel, v.real(in), out)
}

// What follows changes something, and so is refused where one of the nodes is of the past.

func (v *versioned) changes(do func() fuse.Status, ids ...uint64) fuse.Status {
	for _, id := range ids {
		if _, ok := v.at(id); ok {
			return fuse.EROFS
		}
	}
	return do()
}

// SetAttr is chmod, chown, truncate and utimens.
func (v *versioned) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.SetAttr(cancel, in, out) }, in.NodeId)
}

// SetXAttr sets an extended attribute.
func (v *versioned) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.SetXAttr(cancel, in, name, data) }, in.NodeId)
}

// RemoveXAttr removes one.
func (v *versioned) RemoveXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.RemoveXAttr(cancel, in, name) }, in.NodeId)
}

// Mknod makes a node.
func (v *versioned) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Mknod(cancel, in, name, out) }, in.NodeId)
}

// Mkdir makes a directory.
func (v *versioned) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Mkdir(cancel, in, name, out) }, in.NodeId)
}

// Symlink makes a symbolic link.
func (v *versioned) Symlink(cancel <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Symlink(cancel, in, target, name, out) }, in.NodeId)
}

// Create makes a file.
func (v *versioned) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Create(cancel, in, name, out) }, in.NodeId)
}

// Tmpfile makes one without a name.
func (v *versioned) Tmpfile(cancel <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Tmpfile(cancel, in, out) }, in.NodeId)
}

// Unlink drops a name.
func (v *versioned) Unlink(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Unlink(cancel, in, name) }, in.NodeId)
}

// Rmdir drops a directory.
func (v *versioned) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Rmdir(cancel, in, name) }, in.NodeId)
}

// Link gives a file another name; a version gets none.
func (v *versioned) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Link(cancel, in, name, out) }, in.NodeId, in.Oldnodeid)
}

// Rename moves something.
func (v *versioned) Rename(cancel <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	return v.changes(func() fuse.Status { return v.filesystem.Rename(cancel, in, name, newName) }, in.NodeId, in.Newdir)
}
