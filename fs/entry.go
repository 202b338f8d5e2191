package fs

import (
	"cmp"
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/notify"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lookup resolves a name. The kernel sends "." and ".." for a file handle whose inode it has evicted.
func (f *filesystem) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) (st fuse.Status) {
	defer f.noteWalkStatus(in, &st)
	r := f.request(cancel, in)
	defer r.end()
	ctx, done := f.client.Ops.Begin(r)
	defer done()
	at := f.dentry(in, name)
	if name == "." || name == ".." {
		e, err := f.client.LookupID(ctx, at.Dir, name == "..")
		if err == nil {
			f.fillEntry(out, e)
		}
		return statusOfHandle(err)
	}
	e, err := f.lookupInWalk(ctx, in.Pid, at)
	switch {
	case err == nil:
		f.kernel.BeforeFound(in.Pid, e.Inode.ID, at)
		f.fillEntry(out, e)
		f.kernel.Paths.NoteFound(in.Pid, e.Inode.ID, at)
	case cluster.IsMissing(err) && isStats(in.NodeId, name):
		return lookupStats(out)
	case cluster.IsMissing(err):
		err = f.kernel.Paths.VerifyMissing(ctx, in.Pid, at.Dir, name)
	}
	return status(err)
}

// noteWalkStatus records the status of a request that the kernel may send while it walks a path.
func (f *filesystem) noteWalkStatus(in *fuse.InHeader, st *fuse.Status) {
	f.kernel.Paths.NoteStatus(in, st)
	f.retries.noteStatus(in.Pid, st, f.retryWindow())
}

// fillEntry replies with an entry, which gives the kernel its reference.
func (f *filesystem) fillEntry(out *fuse.EntryOut, e client.Entry) {
	out.SetEntryTimeout(f.kernel.BeforeEntry(e.Inode.ID, e.At, e.Sent, e.NameTTL))
	f.kernel.NoteDentry(e.Inode, e.At)
	f.kernel.BeforeStat(e.Inode)
	f.opts.convertAttr(&out.Attr, e.Inode)
	out.SetAttrTimeout(e.AttrTTL)
	if out.NodeId = f.kernel.NodeID(e.Inode.ID); out.NodeId != fuse.FUSE_ROOT_ID {
		out.Generation = notify.Generation
	}
}

// newNode describes an inode that a program creates. The kernel leaves the umask to the mount
// (DONT_MASK), because a default ACL overrides it. A node that ignores Umasked applies the stricter
// mode.
func (o *Options) newNode(c fuse.Caller, t object.FileType, mode, umask uint32) (api.NewNode, error) {
	uid, ok1 := o.UIDs.stored(c.Uid)
	gid, ok2 := o.GIDs.stored(c.Gid)
	if !ok1 || !ok2 {
		return api.NewNode{}, syscall.EOVERFLOW
	}
	umask &= 0o777
	return api.NewNode{Type: api.Type(t), Mode: mode &^ umask & 0o7777, Umasked: mode & umask, UID: uid, GID: gid, Exclusive: true}, nil
}

// makeNode creates an inode that is not opened at once.
func (f *filesystem) makeNode(cancel <-chan struct{}, in *fuse.InHeader, name string, like api.NewNode, umask uint32, out *fuse.EntryOut) fuse.Status {
	r := f.request(cancel, in)
	defer r.end()
	node, err := f.opts.newNode(in.Caller, object.FileType(like.Type), like.Mode, umask)
	if err != nil {
		return status(err)
	}
	node.Rdev, node.Target = like.Rdev, like.Target
	e, err := f.client.Make(r, f.dentry(in, name), node)
	if err == nil {
		f.fillEntry(out, e)
	}
	return status(err)
}

// Mkdir creates a directory or, at the root of all buckets, a bucket.
func (f *filesystem) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.makeNode(cancel, &in.InHeader, name, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: in.Mode}, in.Umask, out)
}

// Mknod creates a file, FIFO, socket or device.
func (f *filesystem) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	t, ok := typeOf(in.Mode)
	if !ok || t == object.TypeDirectory || t == object.TypeSymlink {
		return fuse.EINVAL
	}
	return f.makeNode(cancel, &in.InHeader, name, api.NewNode{Type: api.Type(cmp.Or(t, object.TypeRegular)), Mode: in.Mode, Rdev: in.Rdev}, in.Umask, out)
}

// Symlink creates a symbolic link.
func (f *filesystem) Symlink(cancel <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return f.makeNode(cancel, in, name, api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: api.Name(target)}, 0, out)
}

// Readlink returns a link's target. A walk may be following the link, so its path is checked.
func (f *filesystem) Readlink(cancel <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	return f.readlink(cancel, in, true)
}

func (f *filesystem) readlink(cancel <-chan struct{}, in *fuse.InHeader, atime bool) (_ []byte, st fuse.Status) {
	defer f.noteWalkStatus(in, &st)
	r := f.request(cancel, in)
	defer r.end()
	ctx, done := f.client.Ops.Begin(r)
	defer done()
	path := f.kernel.Paths.Begin(ctx, f.inodeID(in.NodeId))
	target, err := f.client.Readlink(ctx, f.inodeID(in.NodeId), atime)
	if err := f.kernel.Paths.Finish(in.Pid, path, false); err != nil {
		f.retries.begin(in.Pid, f.retryWindow()) // the second walk may open what it finds
		return nil, status(err)
	}
	return []byte(target), statusOfInode(err)
}

// Link adds a name to a file.
func (f *filesystem) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	e, err := f.client.Link(r, f.inodeID(in.Oldnodeid), f.dentry(&in.InHeader, name))
	if err == nil {
		f.fillEntry(out, e)
	}
	return status(err)
}

// Unlink removes a name.
func (f *filesystem) Unlink(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return f.remove(cancel, in, name, f.client.Unlink)
}

// Rmdir removes an empty directory or, at the root of all buckets, a bucket.
func (f *filesystem) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return f.remove(cancel, in, name, f.client.Rmdir)
}

func (f *filesystem) remove(cancel <-chan struct{}, in *fuse.InHeader, name string, call func(context.Context, object.Spot) error) fuse.Status {
	r := f.request(cancel, in)
	defer r.end()
	err := call(r, f.dentry(in, name))
	if err == nil {
		f.kernel.Removed(f.dentry(in, name))
	}
	return status(err)
}

// Rename moves a file or directory.
func (f *filesystem) Rename(cancel <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	if in.Flags&^(unix.RENAME_NOREPLACE|unix.RENAME_EXCHANGE|unix.RENAME_WHITEOUT) != 0 {
		return fuse.EINVAL
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	flags := api.RenameFlags{NoReplace: in.Flags&unix.RENAME_NOREPLACE != 0, Exchange: in.Flags&unix.RENAME_EXCHANGE != 0}
	if in.Flags&unix.RENAME_WHITEOUT != 0 {
		node, err := f.opts.newNode(in.Caller, object.TypeCharDevice, 0, 0)
		if err != nil {
			return status(err)
		}
		flags.Whiteout, flags.UID, flags.GID = true, node.UID, node.GID
	}
	from, to := f.dentry(&in.InHeader, name), object.Spot{Dir: f.inodeID(in.Newdir), Name: newName}
	err := f.client.Rename(r, from, to, flags)
	if err == nil {
		f.kernel.Renamed(from, to, flags.Exchange)
	}
	return status(err)
}
