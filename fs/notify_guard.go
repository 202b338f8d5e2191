package fs

import (
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/notify"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Placeholders take their node IDs from the end of the synthetic range.
	placeholders     = 1 << 32
	firstPlaceholder = statsNode - placeholders

	// statusRefused answers a change that the replay does not expect. After ENOENT, EEXIST or EINTR
	// the kernel would drop the dentry.
	statusRefused = fuse.Status(syscall.ECANCELED)
	// statusDeclined answers a lookup without making the kernel drop the dentry.
	statusDeclined = fuse.Status(syscall.ENOMEM)

	// unmountPause is for how long the replay rests after the fsync that announces an unmount.
	unmountPause = 2 * time.Second
)

// replayGuard answers the requests of the thread that replays other clients' changes, and passes on
// none that would change something. That thread's only handle is 0, with which the handlers of open
// files do nothing. See internal/notify/DESIGN.md.
type replayGuard struct {
	fuse.RawFileSystem
	f        *filesystem
	replayer *notify.Replayer
	issued   atomic.Uint64 // placeholders
}

func isPlaceholder(id uint64) bool { return firstPlaceholder <= id && id < statsNode }

func okIf(expected bool) fuse.Status {
	if expected {
		return fuse.OK
	}
	return statusRefused
}

// placeholder replies with a new inode that has no TTL. The thread owns it, as a sticky directory
// requires.
func (g *replayGuard) placeholder(out *fuse.EntryOut, mode uint32) fuse.Status {
	id := firstPlaceholder + g.issued.Add(1)%placeholders
	*out = fuse.EntryOut{NodeId: id, Attr: fuse.Attr{Ino: id, Mode: mode, Nlink: 1, Owner: fuse.Owner{Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())}}}
	return fuse.OK
}

func (g *replayGuard) Forget(id, count uint64) {
	if !isPlaceholder(id) {
		g.RawFileSystem.Forget(id, count)
	}
}

func (g *replayGuard) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if !g.replayer.IsThread(in.Pid) {
		return g.RawFileSystem.Lookup(cancel, in, name, out)
	}
	at := g.f.dentry(in, name)
	switch g.replayer.Lookup(at) {
	case notify.Missing:
		return fuse.ENOENT
	case notify.File:
		return g.placeholder(out, syscall.S_IFREG)
	case notify.Dir:
		return g.placeholder(out, syscall.S_IFDIR)
	case notify.Destination:
		return g.lookupDestination(out)
	case notify.Truth:
		e, err := g.f.client.Lookup(g.replayer.Context(), at)
		if err == nil && !g.replayer.Admits(e.Inode.ID) {
			g.f.client.Forget(e.Inode.ID, 1)
			return statusDeclined
		}
		if err == nil {
			g.f.fillEntry(out, e)
			return fuse.OK
		}
		if cluster.IsMissing(err) || cluster.IsGone(err) {
			return fuse.ENOENT
		}
		g.replayer.Fail(err)
	}
	return statusDeclined
}

// lookupDestination replies with the inode that a rename has moved, so that the kernel moves its
// real dentry, with the mounts and working directories below it.
func (g *replayGuard) lookupDestination(out *fuse.EntryOut) fuse.Status {
	to, ino := g.replayer.Destination()
	e, err := g.f.client.Lookup(g.replayer.Context(), to)
	if err != nil {
		return statusDeclined
	}
	if e.Inode.ID != ino {
		g.f.client.Forget(e.Inode.ID, 1)
		return statusDeclined
	}
	g.f.fillEntry(out, client.Entry{Inode: e.Inode})
	return fuse.OK
}

// GetAttr serves the thread's permission checks within the replay's deadline, as GetXAttr does.
func (g *replayGuard) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	switch ino := g.f.inodeID(in.NodeId); {
	case isPlaceholder(in.NodeId):
		return statusStale
	case !g.replayer.IsThread(in.Pid):
		return g.RawFileSystem.GetAttr(cancel, in, out)
	case g.replayer.Proves(ino):
		return statusRefused
	default:
		n, ttl, err := g.f.client.GetAttr(g.replayer.Context(), ino)
		if err == nil {
			g.f.kernel.BeforeStat(n)
			g.f.opts.convertAttr(&out.Attr, n)
			out.SetTimeout(ttl)
		}
		return statusOfInode(err)
	}
}

func (g *replayGuard) GetXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if isPlaceholder(in.NodeId) {
		return 0, fuse.ENODATA
	}
	if !g.replayer.IsThread(in.Pid) {
		return g.RawFileSystem.GetXAttr(cancel, in, name, dest)
	}
	all, err := g.f.client.XattrsFor(g.replayer.Context(), g.f.inodeID(in.NodeId), name)
	if err != nil && g.replayer.IsBreaking() {
		return 0, fuse.EACCES // the file may be gone; root overrides this error, and the kernel does not cache it
	}
	if err != nil {
		return 0, statusOfInode(err)
	}
	return g.f.opts.replyValue(all, name, dest)
}

func (g *replayGuard) make(in *fuse.InHeader, name string, mode uint32, out *fuse.EntryOut) fuse.Status {
	if !g.replayer.ExpectsName(notify.Make, object.Spot{}, g.f.dentry(in, name)) {
		return statusRefused
	}
	return g.placeholder(out, mode)
}

func (g *replayGuard) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return g.make(&in.InHeader, name, syscall.S_IFREG, out)
	}
	return g.RawFileSystem.Mknod(cancel, in, name, out)
}

func (g *replayGuard) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return g.make(&in.InHeader, name, syscall.S_IFDIR, out)
	}
	return g.RawFileSystem.Mkdir(cancel, in, name, out)
}

func (g *replayGuard) Unlink(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return okIf(g.replayer.ExpectsName(notify.Remove, object.Spot{}, g.f.dentry(in, name)))
	}
	return g.RawFileSystem.Unlink(cancel, in, name)
}

func (g *replayGuard) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return okIf(g.replayer.ExpectsName(notify.Remove, object.Spot{}, g.f.dentry(in, name)))
	}
	return g.RawFileSystem.Rmdir(cancel, in, name)
}

func (g *replayGuard) Rename(cancel <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	if !g.replayer.IsThread(in.Pid) {
		return g.RawFileSystem.Rename(cancel, in, name, newName)
	}
	to, ino := g.replayer.Destination()
	expected := g.replayer.ExpectsName(notify.Rename, g.f.dentry(&in.InHeader, name), object.Spot{Dir: g.f.inodeID(in.Newdir), Name: newName})
	if expected {
		g.f.kernel.Moved(ino, to)
	}
	return okIf(expected)
}

func (g *replayGuard) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		// The pages stay, and the close writes none of them back.
		out.OpenFlags = fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH
		return okIf(g.replayer.ExpectsInode(notify.Write, g.f.inodeID(in.NodeId)))
	}
	if in.Flags&syscall.O_TRUNC != 0 {
		defer g.replayer.BeginChange(g.f.inodeID(in.NodeId))()
	}
	return g.RawFileSystem.Open(cancel, in, out)
}

func (g *replayGuard) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return okIf(g.replayer.ExpectsInode(notify.Write, g.f.inodeID(in.NodeId)))
	}
	return g.RawFileSystem.Fallocate(cancel, in)
}

func (g *replayGuard) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return statusRefused
	}
	defer g.replayer.BeginChange(g.f.inodeID(in.NodeId))()
	return g.RawFileSystem.SetAttr(cancel, in, out)
}

func (g *replayGuard) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return statusRefused
	}
	return g.changeXattr(cancel, &in.InHeader, func() fuse.Status { return g.RawFileSystem.SetXAttr(cancel, in, name, data) })
}

func (g *replayGuard) RemoveXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return okIf(g.replayer.ExpectsInode(notify.Touch, g.f.inodeID(in.NodeId)))
	}
	return g.changeXattr(cancel, in, func() fuse.Status { return g.RawFileSystem.RemoveXAttr(cancel, in, name) })
}

// changeXattr serves a program's change, which the kernel reports by itself.
func (g *replayGuard) changeXattr(cancel <-chan struct{}, in *fuse.InHeader, change func() fuse.Status) fuse.Status {
	defer g.replayer.BeginChange(g.f.inodeID(in.NodeId))()
	st := change()
	if st == fuse.OK {
		r := g.f.request(cancel, in)
		defer r.end()
		g.replayer.NoteOwnAttrs(r, g.f.inodeID(in.NodeId))
	}
	return st
}

func (g *replayGuard) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return statusRefused
	}
	defer g.replayer.BeginChange(g.f.inodeID(in.Oldnodeid))()
	return g.RawFileSystem.Link(cancel, in, name, out)
}

func (g *replayGuard) Symlink(cancel <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return statusRefused
	}
	return g.RawFileSystem.Symlink(cancel, in, target, name, out)
}

func (g *replayGuard) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return statusRefused
	}
	return g.RawFileSystem.Create(cancel, in, name, out)
}

func (g *replayGuard) Tmpfile(cancel <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	if g.replayer.IsThread(in.Pid) {
		return statusRefused
	}
	return g.RawFileSystem.Tmpfile(cancel, in, out)
}

// FsyncDir keeps the replay from making the mount busy for the program that is about to unmount it.
func (g *replayGuard) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if d, ok := g.f.handles.get(in.Fh).(dirHandle); ok && d.unmounting {
		resume := g.replayer.Pause()
		defer func() { time.AfterFunc(unmountPause, resume) }()
	}
	return g.RawFileSystem.FsyncDir(cancel, in)
}
