package fs

import (
	"context"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Open opens a file. The kernel keeps its pages if they are of the current version.
func (f *filesystem) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) (st fuse.Status) {
	if in.NodeId == statsNode {
		return f.openStats(in, out)
	}
	defer f.kernel.Paths.NoteOpened(&in.InHeader, &st)
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	ctx, done := f.client.Ops.Begin(r)
	defer done()
	ino := f.inodeID(in.NodeId)
	try := openAttempt{ino: ino, flags: in.Flags, killSuid: r.killsSuid(in.Mode & fuse.OPEN_KILL_SUIDGID),
		linked: f.retries.found(in.Pid, ino), canRetry: !f.opts.Export && f.retries.canRetry(in.Pid), path: f.kernel.Paths.Begin(ctx, ino)}
	f.retries.end(in.Pid)
	return f.open(ctx, &in.InHeader, try, out)
}

// openAttempt describes the open(2) call behind a request.
type openAttempt struct {
	ino      object.InodeID
	flags    uint32
	killSuid op.Caller
	linked   bool          // the file had its name during the call, so it may be unlinked by now
	canRetry bool          // the kernel will retry on ESTALE
	path     *kernel.Check // nil if the name was just looked up
}

func (f *filesystem) open(ctx context.Context, in *fuse.InHeader, try openAttempt, out *fuse.OpenOut) fuse.Status {
	thread := in.Pid
	o, err := f.client.BeginOpen(ctx, try.ino, try.flags)
	var outdated error
	if try.path != nil {
		o.ByHandle = try.path.IsNameless()
		if outdated = f.kernel.Paths.Finish(thread, try.path, false); outdated != nil && status(outdated) != statusStale {
			return status(outdated)
		}
	}
	n := o.Inode
	if outdated != nil || cluster.IsGone(err) || err == nil && (f.client.IsUnlinked(n) && !try.linked || try.canRetry && f.kernel.NeedsLookup(ctx, n, try.flags)) {
		f.retries.begin(thread, f.retryWindow())
		return statusStale
	}
	if err != nil {
		return statusOfInode(err)
	}
	opened, err := f.client.Open(ctx, o, try.killSuid)
	if err != nil {
		return status(err)
	}
	h := f.newHandle(opened, thread, try.flags)
	if h.direct = h.direct || f.isInvisibleReader(h, n); !h.direct && try.flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		h.cached.AddReader(thread)
	}
	if err := f.kernel.BeforeOpen(ctx, h.cached, n, try.flags&syscall.O_TRUNC != 0); err != nil {
		go f.release(h) // it may be the last handle by now, and have to flush
		return status(err)
	}
	if try.flags&syscall.O_TRUNC != 0 && try.killSuid != nil {
		f.showClearedBits(h, n.Mode)
	}
	if f.fillOpen(in, out, h); f.client.KeepPages(o) {
		h.cached.NoteKept()
		out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	}
	if !h.Writable && f.opts.LocalLocks { // otherwise closing any descriptor must release locks
		out.OpenFlags |= fuse.FOPEN_NOFLUSH
	}
	return fuse.OK
}

func (f *filesystem) newHandle(opened *client.Handle, thread, flags uint32) *handle {
	h := f.wrap(opened, thread, flags)
	h.direct, h.commits = f.useDirectIO(h, flags), opened.Writable && f.commitsFor(thread)
	h.countAppender(1)
	return h
}

// wrap returns a handle with what follows from the flags alone.
func (f *filesystem) wrap(opened *client.Handle, thread, flags uint32) *handle {
	return &handle{Handle: opened, cached: f.kernel.Open(opened.File), opener: thread, flags: flags,
		mappable: flags&syscall.O_ACCMODE == syscall.O_RDWR, noAtime: flags&syscall.O_NOATIME != 0}
}

func (f *filesystem) fillOpen(in *fuse.InHeader, out *fuse.OpenOut, h *handle) {
	if out.Fh = f.handles.add(in, h, journal.Opened{ID: h.ID, Flags: h.flags, Direct: h.direct, Commits: h.commits}); h.direct {
		out.OpenFlags |= fuse.FOPEN_DIRECT_IO
	}
}

// useDirectIO reports whether a handle bypasses the page cache.
//
// Appenders do, because the page cache splits a write(2) at the first incomplete page, usually the
// file's last, which would make two appends of it. A handle that can also read may be mapped, and
// only Linux 6.6 and later allow that with direct I/O.
//
// Readers do while this mount has an appender, because they could otherwise read the zeros past the
// old end of the last page, unless each append waited for them. On older kernels they keep the page
// cache, so that they can be mapped.
func (f *filesystem) useDirectIO(h *handle, flags uint32) bool {
	if f.opts.DirectIO {
		return true
	}
	if flags&syscall.O_APPEND != 0 {
		return flags&syscall.O_ACCMODE == syscall.O_WRONLY || f.mapsDirect()
	}
	return !h.Writable && f.mapsDirect() && h.cached.Appenders.Load() > 0
}

// recentlyModified is how long after its last change a file is assumed to be growing.
const recentlyModified = time.Minute

// isInvisibleReader reports whether a reader must bypass the page cache because it is in another
// PID namespace, so procfs.AwaitRun cannot wait for it when the file grows. Idle files stay cached;
// otherwise a mount in a container would give outside programs no cache at all.
func (f *filesystem) isInvisibleReader(h *handle, n *object.Inode) bool {
	return h.opener == 0 && !h.Writable && f.mapsDirect() && time.Since(time.Unix(0, n.Mtime)).Abs() < recentlyModified
}

// countAppender adjusts the file's appender count if the handle is one.
func (h *handle) countAppender(delta int32) {
	if h.direct && h.Writable {
		h.cached.Appenders.Add(delta)
	}
}

// Create creates and opens a regular file. The name is visible to all clients when it returns.
func (f *filesystem) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) (st fuse.Status) {
	defer f.retries.noteStatus(in.Pid, &st, f.retryWindow())
	defer f.kernel.Paths.NoteOpened(&in.InHeader, &st)
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	ctx, done := f.client.Ops.Begin(r)
	defer done()
	node, err := f.opts.newNode(in.Caller, object.TypeRegular, in.Mode, in.Umask)
	if err != nil {
		return status(err)
	}
	at := f.dentry(&in.InHeader, name)
	last := f.retries.end(in.Pid)
	if !f.client.IsRepeated(ctx) { // a second walk would find the name taken
		if err := f.kernel.Paths.VerifyCreate(ctx, in.Pid, at.Dir); err != nil {
			f.retries.begin(in.Pid, f.retryWindow())
			return status(err)
		}
	}
	for ctx.Err() == nil { // while other clients create the name and remove it again
		h, e, err := f.client.Create(ctx, at, node, in.Flags)
		if err == nil {
			f.fillCreated(in, out, h, e)
		}
		if st = status(err); st != fuse.Status(syscall.EEXIST) || in.Flags&syscall.O_EXCL != 0 {
			return st
		}
		if st = f.openExisting(ctx, r, in, at, last, out); st != fuse.ENOENT {
			return st
		}
	}
	return status(context.Cause(ctx))
}

// Tmpfile creates and opens an unnamed regular file.
func (f *filesystem) Tmpfile(cancel <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) (st fuse.Status) {
	defer f.kernel.Paths.NoteOpened(&in.InHeader, &st)
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	ctx, done := f.client.Ops.Begin(r)
	defer done()
	node, err := f.opts.newNode(in.Caller, object.TypeRegular, in.Mode, in.Umask)
	if err == nil {
		err = f.kernel.Paths.Verify(ctx, in.Pid, f.inodeID(in.NodeId))
	}
	if err != nil {
		return status(err)
	}
	h, e, err := f.client.Tmpfile(ctx, f.inodeID(in.NodeId), node, in.Flags)
	if err == nil {
		f.fillCreated(in, out, h, e)
	}
	return status(err)
}

func (f *filesystem) fillCreated(in *fuse.CreateIn, out *fuse.CreateOut, h *client.Handle, e client.Entry) {
	f.fillOpen(&in.InHeader, &out.OpenOut, f.newHandle(h, in.Pid, in.Flags))
	f.fillEntry(&out.EntryOut, e)
}
