package fs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
)

// OpenDir checks the directory's path, and opens a listing.
func (f *filesystem) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) (st fuse.Status) {
	defer f.kernel.Paths.NoteOpened(&in.InHeader, &st)
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	ctx, done := f.client.Ops.Begin(r)
	defer done()
	err := f.kernel.Paths.Verify(ctx, in.Pid, f.inodeID(in.NodeId))
	if err == nil {
		out.Fh = f.handles.addDir(in, f.client.OpenDir(f.inodeID(in.NodeId)))
	}
	return status(err)
}

// ReleaseDir closes a listing.
func (f *filesystem) ReleaseDir(in *fuse.ReleaseIn) {
	if d, ok := f.handles.remove(in.Fh).(dirHandle); ok {
		f.client.ReleaseDir(d.Dir)
	}
}

// ReadDir lists names.
func (f *filesystem) ReadDir(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return f.list(cancel, in, out, nil)
}

// ReadDirPlus lists names with attributes. The kernel's own choice between the two (READDIRPLUS_AUTO)
// would stop after one reply for programs that list first and stat later, as find and tar do.
func (f *filesystem) ReadDirPlus(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return f.list(cancel, in, out, func(d *client.Dir, l client.Listed, out *fuse.EntryOut) {
		if e, ok := f.client.Reference(d, l); ok {
			f.fillEntry(out, e)
		}
	})
}

// list replies with the next entries. fill, if not nil, may add the attributes of each.
func (f *filesystem) list(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList, fill func(*client.Dir, client.Listed, *fuse.EntryOut)) fuse.Status {
	d, ok := f.handles.get(in.Fh).(dirHandle)
	if !ok {
		return fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	listing := client.Listing{From: in.Offset, Attrs: fill != nil, NoAtime: in.Flags&syscall.O_NOATIME != 0}
	return statusOfInode(f.client.ReadDir(r, d.Dir, listing, func(l client.Listed) bool {
		e := fuse.DirEntry{Name: l.Name, Ino: uint64(l.Inode), Mode: typeBits(l.Type), Off: l.Next}
		if fill == nil {
			return out.AddDirEntry(e)
		}
		entry := out.AddDirLookupEntry(e)
		if entry != nil {
			fill(d.Dir, l, entry)
		}
		return entry != nil
	}))
}
