package fs

import (
	"context"
	"math"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attrManager reads and changes attributes, and converts them for the kernel.
type attrManager struct {
	*core
	lastRoot atomic.Pointer[object.Inode] // the fallback for rootAttr
}

// blockSize is st_blksize. stdio reads and writes in this unit, and each call is a round trip
// through the kernel.
const blockSize = 64 << 10

// typeBits returns the st_mode bits of a file type.
func typeBits(t object.FileType) uint32 {
	switch t {
	case object.TypeDirectory:
		return syscall.S_IFDIR
	case object.TypeSymlink:
		return syscall.S_IFLNK
	case object.TypeFIFO:
		return syscall.S_IFIFO
	case object.TypeSocket:
		return syscall.S_IFSOCK
	case object.TypeCharDevice:
		return syscall.S_IFCHR
	case object.TypeBlockDevice:
		return syscall.S_IFBLK
	}
	return syscall.S_IFREG
}

// typeOf is the inverse of typeBits. It reports false for an unknown type.
func typeOf(mode uint32) (object.FileType, bool) {
	for t := object.TypeRegular; t <= object.TypeBlockDevice; t++ {
		if typeBits(t) == mode&syscall.S_IFMT {
			return t, true
		}
	}
	return 0, mode&syscall.S_IFMT == 0
}

// fillAttr converts an inode to the kernel's attributes, and records what the kernel is given.
func (am *attrManager) fillAttr(a *fuse.Attr, n *object.Inode) {
	am.convertAttr(a, n, am.nodes.NoteReply(n))
	am.nodes.SetLastAttr(n.ID, a)
}

// convertAttr converts an inode to the kernel's attributes, with the given ctime.
func (am *attrManager) convertAttr(a *fuse.Attr, n *object.Inode, ctime int64) {
	*a = fuse.Attr{
		Ino: uint64(n.ID), Size: uint64(n.Size), Blocks: uint64(n.Blocks+511) / 512, Blksize: blockSize,
		Mode: typeBits(n.Type) | n.Mode&0o7777, Nlink: n.Names(), Rdev: n.Rdev,
		Owner: fuse.Owner{Uid: am.owner(n), Gid: am.group(n)},
	}
	a.Atime, a.Atimensec = splitTime(n.Atime)
	a.Mtime, a.Mtimensec = splitTime(n.Mtime)
	a.Ctime, a.Ctimensec = splitTime(ctime)
	if n.Type == object.TypeSymlink {
		a.Size = uint64(len(n.Target))
	}
}

// fillStat is fillAttr for the replies that programs see through stat(2).
func (am *attrManager) fillStat(a *fuse.Attr, n *object.Inode) {
	am.reader.noteSmallFile(n)
	am.inval.beforeSize(n)
	am.nodes.NoteStat(n)
	am.fillAttr(a, n)
}

// splitTime rounds down, so that times before 1970 convert correctly.
func splitTime(ns int64) (sec uint64, nsec uint32) {
	s, r := ns/1e9, ns%1e9
	if r < 0 {
		s, r = s-1, r+1e9
	}
	return uint64(s), uint32(r)
}

// joinTime clamps times that do not fit 64 bits of nanoseconds (before 1678, after 2261), as other
// filesystems clamp to their ranges.
func joinTime(sec uint64, nsec uint32) *int64 {
	s := min(max(int64(sec), math.MinInt64/1_000_000_000-1), math.MaxInt64/1_000_000_000)
	ns := s*1e9 + int64(nsec)
	switch {
	case s > 0 && ns < 0:
		ns = math.MaxInt64
	case s < 0 && ns >= 0:
		ns = math.MinInt64
	}
	return &ns
}

// fillEntry replies with an inode, which gives the kernel a reference to it. stamp is from before
// the inode was requested.
func (am *attrManager) fillEntry(out *fuse.EntryOut, n *object.Inode, stamp icache.Stamp, dir object.InodeID, name string) {
	am.nodes.Remember(n.ID)
	ttl := am.cache.Left(stamp)
	// Its event has passed: nothing would correct it.
	if am.cache.LongTTL() && am.cache.Outdated(n, stamp) {
		ttl = min(ttl, icache.ShortTTL)
	}
	at := icache.Dentry{Dir: dir, Name: name}
	out.SetEntryTimeout(am.cache.Issue(n.ID, at, stamp, min(ttl, am.trackName(n, at))))
	if n.IsDir() {
		am.nodes.SetDentry(n.ID, dir, name)
	}
	am.cache.PutXattrs(n, stamp)
	am.fillStat(&out.Attr, am.files.overlay(n))
	out.NodeId, out.Generation = am.nodeID(n.ID), 1 // inode IDs are never reused
	out.SetAttrTimeout(ttl)
}

// GetAttr implements stat(2). It first flushes a new file with unflushed changes, as NFS does: the
// cluster assigns the ctime, and git records what fstat returned before close. Otherwise the first
// git status would hash every checked-out file again. Flush errors are left for close and fsync to
// report.
func (f *filesystem) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) (st fuse.Status) {
	defer f.retries.noteStatus(in.Pid, &st)
	defer f.paths.noteStatus(&in.InHeader, &st)
	if in.NodeId == statsNode {
		f.statsAttr(&out.Attr)
		return fuse.OK
	}
	ino := f.inodeID(in.NodeId)
	if h := f.handles.file(in.Fh()); h != nil && !h.direct && in.Flags()&fuse.FUSE_GETATTR_FH != 0 {
		h.file.pages.addReader(in.Pid) // read(2) passes a handle; stat does not
	}
	f.nodes.BeginGetattr(ino, f.opts.OpTimeout)
	defer func() {
		if f.nodes.EndGetattr(ino) {
			time.AfterFunc(icache.SizeReply, f.inval.wake.Notify)
		}
	}()
	if n, left := f.attrs.cached(ino); n != nil {
		f.attrs.fillStat(&out.Attr, n)
		out.SetTimeout(left)
		return fuse.OK
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	get := f.attrs.getattr
	if ino == f.root {
		get = f.attrs.rootAttr
	}
	n, err := get(ctx, ino)
	if a, ok := f.nodes.RemovedAttr(ino, err); ok {
		out.Attr = a
		out.SetTimeout(f.cache.TTL())
		return fuse.OK
	}
	if isGone(err) || err == nil && f.files.isUnlinked(n) && !f.retries.found(in.Pid, ino) {
		f.cache.Invalidate(icache.Listings) // as in open
		return fuse.Status(syscall.ESTALE)
	}
	if err != nil {
		return statusOfInode(err)
	}
	f.attrs.fillStat(&out.Attr, n)
	out.SetTimeout(f.cache.TTL())
	return fuse.OK
}

func (am *attrManager) getattr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if fl := am.files.get(ino); fl != nil {
		fl.mu.Lock()
		unflushed := fl.isDirty() && !fl.defersFlush()
		fl.mu.Unlock()
		if unflushed {
			_ = am.writeback.flush(ctx, fl)
			fl.mu.Lock()
			defer fl.mu.Unlock()
			return am.atimes.overlay(fl.view()), nil // as fresh as the flush's response
		}
	}
	n, err := am.backend.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	return am.files.overlay(n), nil
}

// SetAttr implements chmod, chown, truncate and utimens. An ftruncate, and any change to a file
// with unflushed writes, is sent with the next flush.
func (f *filesystem) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	by := caller{cancel, in.Pid}
	a, st := f.attrs.decodeSetAttr(in)
	if st != fuse.OK {
		return st
	}
	ino := f.inodeID(in.NodeId)
	h := f.attrs.writableHandle(in)
	if h != nil {
		if err := f.locks.checkHandle(h); err != nil {
			return status(err)
		}
	}
	if a.Size != nil && h == nil { // truncate(2) by name is synchronous
		if err := f.writeback.flushInode(by, ino); err != nil {
			return statusOfInode(err)
		}
	}
	ctx, done := f.begin(by)
	defer done()
	if err := f.beforeTruncation(by, a.Size != nil && (h == nil || h.file.storedSize() > *a.Size)); err != nil {
		return status(err)
	}
	if a.Atime != nil {
		if f.nodes.FullyCachedVersion(ino) != 0 {
			// The next read must reach the mount to update the atime.
			f.nodes.AdvancePages(ino, 0, 0)
		}
		if err := f.atimes.forget(ctx, ino); err != nil {
			return status(err)
		}
	}
	// An empty request is chown(path, -1, -1), which Linux treats as a chown.
	if a.Mode == nil && (a.UID != nil || a.GID != nil || in.Valid&fuse.FATTR_KILL_SUIDGID != 0 || a.IsZero()) {
		if a.Mode, st = f.attrs.modeAfter(ctx, ino, in.Caller, a.IsZero()); st != fuse.OK {
			return st
		}
	}
	n, err := f.attrs.setattr(ctx, ino, a, h)
	if err == nil && a.Mode != nil && n.Xattrs[object.XattrACL] != nil {
		// The kernel checks the ACL, which the cluster derives from the mode.
		err = f.writeback.flushInode(by, ino)
	}
	if err != nil {
		return statusOfInode(err)
	}
	if h != nil && in.Valid&fuse.FATTR_KILL_SUIDGID != 0 {
		h.file.mu.Lock()
		// again, in case the response shows a mode set by another client.
		f.attrs.killSuid(h.file, in.Caller)
		h.file.suidKiller.active = h.file.isDirty()
		h.file.mu.Unlock()
	}
	if a.Size != nil {
		f.nodes.LowerSize(ino, n.Size)
		f.nodes.RaiseSize(ino, n.Size)
		if fl := f.files.get(ino); fl != nil {
			fl.pages.noteTail() // the last page is now a different one
		}
	} else { // during a truncation the kernel writes back no mapped page, so it cannot drop any
		f.inval.beforeSet(n)
	}
	f.attrs.fillAttr(&out.Attr, n)
	out.SetTimeout(f.cache.TTL())
	return fuse.OK
}

// writableHandle returns the handle that a SetAttr came through, if it is writable.
func (am *attrManager) writableHandle(in *fuse.SetAttrIn) *handle {
	fh, ok := in.GetFh()
	if !ok {
		return nil
	}
	if h := am.handles.file(fh); h != nil && h.write {
		return h
	}
	return nil
}

// decodeSetAttr converts the kernel's request.
func (am *attrManager) decodeSetAttr(in *fuse.SetAttrIn) (a api.SetAttr, st fuse.Status) {
	now := time.Now().UnixNano()
	if mode, ok := in.GetMode(); ok {
		a.Mode = &mode
	}
	if uid, ok := in.GetUID(); ok {
		if uid, ok = am.opts.UIDs.stored(uid); !ok {
			return a, fuse.EINVAL
		}
		a.UID = &uid
	}
	if gid, ok := in.GetGID(); ok {
		if gid, ok = am.opts.GIDs.stored(gid); !ok {
			return a, fuse.EINVAL
		}
		a.GID = &gid
	}
	if size, ok := in.GetSize(); ok {
		if size > object.MaxFileSize {
			return a, fuse.Status(syscall.EFBIG)
		}
		s := int64(size)
		a.Size = &s
	}
	switch {
	case in.Valid&fuse.FATTR_ATIME_NOW != 0:
		a.Atime = &now
	case in.Valid&fuse.FATTR_ATIME != 0:
		a.Atime = joinTime(in.Atime, in.Atimensec)
	}
	switch {
	case in.Valid&fuse.FATTR_MTIME_NOW != 0:
		a.Mtime = &now
	case in.Valid&fuse.FATTR_MTIME != 0:
		a.Mtime = joinTime(in.Mtime, in.Mtimensec)
	}
	return a, fuse.OK
}

// setattr buffers a if a flush is due anyway, and otherwise sends it to the cluster.
func (am *attrManager) setattr(ctx context.Context, ino object.InodeID, a api.SetAttr, h *handle) (*object.Inode, error) {
	fl := am.files.get(ino)
	if fl != nil {
		fl.mu.Lock()
		unflushed := fl.isDirty() || fl.keepsPermissions(a)
		if a.Mode != nil {
			fl.suidKiller.active = false // this mode supersedes the writer's change
		}
		fl.mu.Unlock()
		if a.Size != nil && h == nil && unflushed {
			// The file was written after SetAttr flushed it.
			if err := am.writeback.flush(ctx, fl); err != nil {
				return nil, err
			}
		} else if unflushed || a.Size != nil && h != nil {
			n, err := am.setattrLocally(ctx, fl, a)
			if n != nil || err != nil {
				return n, err
			}
		}
	}
	if a.Size != nil && h == nil {
		if err := am.files.saveVersionOfClosed(ctx, ino); err != nil {
			return nil, err
		}
	}
	stamp := am.cache.Stamp()
	n, err := am.backend.SetAttr(ctx, ino, a)
	if err != nil {
		am.cache.Invalidate(icache.Listings, icache.FileAttrs, icache.DirAttrs)
		return nil, err
	}
	if n.IsDir() {
		am.cache.Put(n, stamp)
	}
	am.inval.noteOwn(n)
	if a.Size != nil {
		am.nodes.AdvancePages(ino, 0, 0)
	}
	return am.files.overlay(n), nil
}

// keepsPermissions reports whether a gives an empty file that is open for writing the owner or the
// mode that it has. SQLite does that to each journal and rsync to each copy, and it can wait for the
// first flush. The caller holds fl.mu.
func (fl *file) keepsPermissions(a api.SetAttr) bool {
	keeps := func(to *uint32, has uint32) bool { return to == nil || *to == has }
	rest := a
	rest.UID, rest.GID, rest.Mode = nil, nil, nil
	return rest.IsZero() && !a.IsZero() && fl.unclosed > 0 && fl.base.Size == 0 &&
		keeps(a.UID, fl.base.UID) && keeps(a.GID, fl.base.GID) && keeps(a.Mode, fl.base.Mode)
}

// setattrLocally applies a to the dirty layer. It returns nil if the file was closed meanwhile.
func (am *attrManager) setattrLocally(ctx context.Context, fl *file, a api.SetAttr) (*object.Inode, error) {
	to := int64(0)
	if a.Size != nil && *a.Size > 0 {
		to = math.MaxInt64 // past anything appended
	}
	if err := am.writeback.admit(ctx, fl, to, false); err != nil {
		return nil, err
	}
	defer fl.mu.Unlock()
	return am.writeback.changeLocked(fl, func(l *dirty.Layer, now int64) {
		if a.Size != nil {
			l.Truncate(*a.Size, now)
		}
		l.SetAttr(a, now)
	}), nil
}

// cached returns the cached attributes of a directory or a clean open file, and their remaining
// TTL, or nil.
func (am *attrManager) cached(ino object.InodeID) (*object.Inode, time.Duration) {
	n, left := am.cache.Get(ino)
	if n == nil {
		return nil, 0
	}
	if n.IsDir() {
		return am.atimes.overlay(n), left
	}
	fl := am.files.get(ino)
	if fl == nil {
		return nil, 0
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.isDirty() {
		return nil, 0
	}
	return am.atimes.overlay(fl.view()), left
}

// trackName records a name sent to the kernel, if it will be needed, and returns its TTL.
func (am *attrManager) trackName(n *object.Inode, at icache.Dentry) time.Duration {
	// Only one name per inode is tracked.
	recallable := am.cache.LongTTL() && (n.IsDir() || n.Nlink == 1)
	if recallable || n.Keeps || am.nodes.PathHints && !n.IsDir() {
		// The kernel itself keeps only one name for a directory.
		if before := am.nodes.SetName(n.ID, at, n.Keeps); before != nil && am.cache.LongTTL() && !n.IsDir() {
			am.inval.enqueue(invalidation{ino: before.Dir, name: before.Name}, always)
		}
	}
	if am.cache.LongTTL() && !recallable {
		return icache.ShortTTL
	}
	return am.cache.TTL()
}
