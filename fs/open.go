package fs

import (
	"context"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Open revalidates the file, which provides close-to-open consistency. The kernel keeps its pages
// if they are of the current version.
func (f *filesystem) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) (st fuse.Status) {
	if in.NodeId == statsNode {
		return f.openStats(in, out)
	}
	defer f.paths.noteOpened(&in.InHeader, &st)
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	ino := f.inodeID(in.NodeId)
	try := openAttempt{linked: f.retries.found(in.Pid, ino), canRetry: f.retries.canRetry(in.Pid), path: f.paths.begin(ctx, ino)}
	f.retries.noteLookup(in.Pid, nil)
	return f.files.open(ctx, ino, in, try, out)
}

// openAttempt describes the open(2) call behind a request.
type openAttempt struct {
	linked   bool       // the file had its name during the call, so it may be unlinked by now
	canRetry bool       // the kernel will retry on ESTALE
	path     *pathCheck // nil if the name was just looked up
}

func (ft *fileTable) open(ctx context.Context, ino object.InodeID, in *fuse.OpenIn, try openAttempt, out *fuse.OpenOut) fuse.Status {
	stamp := ft.cache.Stamp()
	n, content, err := ft.revalidate(ctx, ino, in.Flags)
	outdated := false
	if try.path != nil {
		st := ft.paths.finish(in.Pid, try.path, false)
		if outdated = st == fuse.Status(syscall.ESTALE); st != fuse.OK && !outdated {
			return st
		}
	}
	if outdated || isGone(err) || err == nil && (ft.isUnlinked(n) && !try.linked || try.canRetry && ft.inval.needsLookup(ctx, n, in.Flags)) {
		ft.retries.begin(in.Pid, ft.opts.CacheTTL)
		ft.cache.Invalidate(icache.Listings) // they must not serve the repeated lookup
		return fuse.Status(syscall.ESTALE)
	}
	if err != nil {
		return statusOfInode(err)
	}
	if in.Flags&syscall.O_TRUNC != 0 && n.Size > 0 && ft.delegations != nil { // as in beforeTruncation
		if err := ft.delegations.AwaitSuccess(ctx); err != nil {
			return status(err)
		}
	}
	if in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY || in.Flags&syscall.O_TRUNC != 0 {
		if err := ft.saveVersion(ctx, ino, n.Keeps); err != nil {
			return status(err)
		}
	}
	h := ft.newHandle(n, in.Flags)
	h.opener = in.Pid
	h.direct = h.direct || ft.isInvisibleReader(in, n)
	if !h.direct && in.Flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		h.file.pages.addReader(in.Pid)
	}
	if in.Flags&syscall.O_TRUNC == 0 && !ft.nodes.HasSize(n) {
		// The kernel drops the pages only after the reply, and a concurrent open could be told to
		// keep them before then.
		foreign := !ft.inval.isOwn(logEntry{ino.Partition(), n.Version})
		if err := ft.inval.refreshForOpen(ctx, h.file, n, foreign); err != nil {
			go ft.release(h, func() {}) // it may be the last handle by now, and have to flush
			return status(err)
		}
	}
	h.file.noteSpace(n)
	ft.cache.Put(n, stamp)
	h.prefetch.Seed(content, n.Version, ft.cache.TTL())
	if in.Flags&syscall.O_TRUNC != 0 {
		ft.writeback.truncate(h.file, in)
		ft.nodes.LowerSize(ino, 0)
	}
	out.Fh = ft.handles.add(h)
	out.OpenFlags |= h.openFlags()
	if ft.nodes.KeepPages(ino, n.Version) && !ft.opts.StrictAtime {
		h.file.pages.noteTail()
		out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	}
	if ft.cache.Outdated(n, stamp) { // its event came before the file was open
		ft.inval.distrustPages(ino)
	}
	if !h.write && ft.opts.LocalLocks { // otherwise closing any descriptor must release locks
		out.OpenFlags |= fuse.FOPEN_NOFLUSH
	}
	return fuse.OK
}

// isUnlinked reports whether a file has no links and is not open here. The kernel then reached it
// through a stale dentry while another client keeps it alive, and ESTALE makes it repeat the
// lookup. Locks must order names too, or SQLite would replay a journal that was deleted under a
// lock.
func (ft *fileTable) isUnlinked(n *object.Inode) bool {
	return n.Nlink == 0 && !n.IsDir() && n.Type != object.TypeFIFO && ft.get(n.ID) == nil
}

// revalidate fetches the inode of a file being opened. The same response carries the content if the
// file is small, opened for reading, and in neither the page cache nor the disk cache.
func (ft *fileTable) revalidate(ctx context.Context, ino object.InodeID, flags uint32) (*object.Inode, []byte, error) {
	if flags&syscall.O_ACCMODE != syscall.O_RDONLY || flags&syscall.O_TRUNC != 0 {
		n, err := ft.backend.GetRoom(ctx, ino)
		return n, nil, err
	}
	if ft.opts.CacheTTL == 0 {
		n, err := ft.backend.GetAttr(ctx, ino)
		return n, nil, err
	}
	known := ft.nodes.FullyCachedVersion(ino)
	if known == 0 {
		known = ft.reader.versionOnDisk(ino)
	}
	return ft.backend.Open(ctx, ino, readahead.SmallFile, known)
}

// useDirectIO reports whether a handle bypasses the page cache.
//
// Appenders do, because the page cache splits a write(2) at the first incomplete page, usually the
// file's last, which would make two appends of it. A handle that can also read may be mapped, and
// only Linux 6.6 and later allow that with direct I/O.
//
// Readers do while this mount has an appender, because they could otherwise read the zeros past the
// old end of the last page.
func (ft *fileTable) useDirectIO(fl *file, flags uint32) bool {
	if ft.opts.DirectIO {
		return true
	}
	if flags&syscall.O_APPEND != 0 {
		return flags&syscall.O_ACCMODE == syscall.O_WRONLY || ft.mapsDirect
	}
	return flags&(syscall.O_ACCMODE|syscall.O_TRUNC) == syscall.O_RDONLY && ft.mapsDirect && fl.appenders.Load() > 0
}

// recentlyModified is how long after its last change a file is assumed to be growing.
const recentlyModified = time.Minute

// isInvisibleReader reports whether a reader must bypass the page cache because it is in another
// PID namespace, so procfs.AwaitRun cannot wait for it when the file grows. Idle files stay cached;
// otherwise a mount in a container would give outside programs no cache at all.
func (ft *fileTable) isInvisibleReader(in *fuse.OpenIn, n *object.Inode) bool {
	return in.Pid == 0 && in.Flags&(syscall.O_ACCMODE|syscall.O_TRUNC) == syscall.O_RDONLY && ft.mapsDirect && time.Since(time.Unix(0, n.Mtime)).Abs() < recentlyModified
}

func (h *handle) openFlags() uint32 {
	if h.direct {
		return fuse.FOPEN_DIRECT_IO
	}
	return 0
}

// countAppender adjusts the file's appender count if the handle is one.
func (h *handle) countAppender(delta int32) {
	if h.direct && h.write {
		h.file.appenders.Add(delta)
	}
}

func (ft *fileTable) newHandle(n *object.Inode, flags uint32) *handle {
	// O_TRUNC modifies the file even with O_RDONLY.
	write := flags&syscall.O_ACCMODE != syscall.O_RDONLY || flags&syscall.O_TRUNC != 0
	fl := ft.openFile(n, write)
	h := &handle{file: fl, write: write, direct: ft.useDirectIO(fl, flags), noAtime: flags&syscall.O_NOATIME != 0, prefetch: readahead.NewReader(ft.reader.budget, fileSource{ft.core, fl})}
	h.callsSeen.Store(ft.lostCalls.count.Load())
	fl.mu.Lock()
	h.countAppender(1)
	h.mappable = flags&syscall.O_ACCMODE == syscall.O_RDWR
	if h.unclosed = write; write {
		fl.unclosed++
	}
	// As with errseq_t, a new handle reports a loss that nobody has seen.
	h.lossesSeen = fl.lossesAtOpen
	fl.mu.Unlock()
	return h
}

// Create creates and opens a regular file. The name is visible to all clients when it returns.
func (f *filesystem) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) (st fuse.Status) {
	defer f.retries.noteStatus(in.Pid, &st)
	defer f.paths.noteOpened(&in.InHeader, &st)
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	node, st := f.attrs.newNode(in.Caller, object.TypeRegular, in.Mode, in.Umask)
	if st != fuse.OK {
		return st
	}
	f.retries.noteLookup(in.Pid, nil)
	if st := f.paths.verifyCreate(ctx, in.Pid, f.inodeID(in.NodeId)); st != fuse.OK {
		f.retries.begin(in.Pid, f.opts.CacheTTL)
		return st
	}
	for range createTries {
		stamp := f.cache.Stamp()
		n, st := f.create(ctx, f.inodeID(in.NodeId), name, node, in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY)
		if st == fuse.OK {
			f.files.openNew(in, name, n, stamp, out)
		}
		if st != fuse.Status(syscall.EEXIST) || in.Flags&syscall.O_EXCL != 0 {
			return st
		}
		if st = f.files.openExisting(ctx, in, name, out); st != fuse.ENOENT {
			return st
		}
	}
	return fuse.Status(syscall.ESTALE)
}

// openNew opens a file that was just created.
func (ft *fileTable) openNew(in *fuse.CreateIn, name string, n *object.Inode, stamp icache.Stamp, out *fuse.CreateOut) {
	h := ft.newHandle(n, in.Flags)
	h.opener = in.Pid
	ft.nodes.KeepPages(n.ID, n.Version)
	out.OpenFlags |= h.openFlags()
	ft.attrs.fillEntry(&out.EntryOut, n, stamp, ft.inodeID(in.NodeId), name)
	out.Fh = ft.handles.add(h)
}

// newNode describes an inode that a program creates. The kernel leaves the umask to the mount
// (DONT_MASK), because a default ACL overrides it. A node that ignores Umasked applies the stricter
// mode.
func (am *attrManager) newNode(c fuse.Caller, t object.FileType, mode, umask uint32) (api.NewNode, fuse.Status) {
	uid, ok1 := am.opts.UIDs.stored(c.Uid)
	gid, ok2 := am.opts.GIDs.stored(c.Gid)
	if !ok1 || !ok2 {
		return api.NewNode{}, fuse.Status(syscall.EOVERFLOW)
	}
	umask &= 0o777
	return api.NewNode{Type: api.Type(t), Mode: mode &^ umask & 0o7777, Umasked: mode & umask, UID: uid, GID: gid, Exclusive: true}, fuse.OK
}

// saveVersionOfClosed is saveVersion for a file that was not opened, and whose create may be queued.
func (ft *fileTable) saveVersionOfClosed(ctx context.Context, ino object.InodeID) error {
	if !ft.opts.Writeback || ft.nodes.VersionedName(ino) != nil {
		return ft.saveVersion(ctx, ino, false)
	}
	n, err := ft.backend.GetRoom(ctx, ino)
	if err != nil {
		return err
	}
	return ft.saveVersion(ctx, ino, n.Keeps)
}

// saveVersion saves a file's content as a version before it is modified, if its bucket is
// versioned. keeps is Inode.Keeps, if the caller has just read it.
func (ft *fileTable) saveVersion(ctx context.Context, ino object.InodeID, keeps bool) error {
	at := ft.nodes.VersionedName(ino)
	if at == nil && keeps { // the mount has not known that: the create was queued, or the setting is new
		at = ft.nodes.LastName(ino)
	}
	if at == nil {
		return nil
	}
	err := ft.backend.Snap(ctx, ino, at.Dir, at.Name)
	if isGone(err) {
		return nil // its directory was removed or moved; the new name starts a new history
	}
	return err
}
