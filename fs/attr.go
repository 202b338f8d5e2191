package fs

import (
	"context"
	"math"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// blockSize is what st_blksize says: stdio reads and writes that much at a
// time, and each is a round trip through the kernel.
const blockSize = 64 << 10

// typeBits is the file type as st_mode has it.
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

// typeOf is typeBits' inverse; false: there is no such type.
func typeOf(mode uint32) (object.FileType, bool) {
	for t := object.TypeRegular; t <= object.TypeBlockDevice; t++ {
		if typeBits(t) == mode&syscall.S_IFMT {
			return t, true
		}
	}
	return 0, mode&syscall.S_IFMT == 0
}

// attr writes the record as the kernel takes it.
func (f *filesystem) attr(a *fuse.Attr, n *object.Inode) {
	*a = fuse.Attr{
		Ino: uint64(n.ID), Size: uint64(n.Size), Blocks: uint64(n.Blocks+511) / 512, Blksize: blockSize,
		Mode: typeBits(n.Type) | n.Mode&0o7777, Nlink: n.Nlink, Rdev: n.Rdev,
		Owner: fuse.Owner{Uid: f.owner(n), Gid: f.group(n)},
	}
	a.Atime, a.Atimensec = splitTime(n.Atime)
	a.Mtime, a.Mtimensec = splitTime(n.Mtime)
	a.Ctime, a.Ctimensec = splitTime(f.nodes.telling(n))
	if n.Type == object.TypeSymlink {
		a.Size = uint64(len(n.Target))
	}
	f.nodes.saw(n.ID, a)
}

// stat is attr for the answers by which programs look at a file.
func (f *filesystem) stat(a *fuse.Attr, n *object.Inode) {
	f.notes.beforeSize(n)
	f.nodes.shown(n)
	f.attr(a, n)
}

// splitTime rounds down, so that times before 1970 are right too.
func splitTime(ns int64) (sec uint64, nsec uint32) {
	s, r := ns/1e9, ns%1e9
	if r < 0 {
		s, r = s-1, r+1e9
	}
	return uint64(s), uint32(r)
}

// joinTime takes what 64 bits of nanoseconds cannot tell (before 1678, after 2261) for the nearest time that they can, as other
// filesystems do of their ranges.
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

// entry answers with an inode, which the kernel then remembers; asked is of before it
// was asked for (nodeTable.asking).
func (f *filesystem) entry(out *fuse.EntryOut, n *object.Inode, asked uint64, dir object.InodeID, name string) {
	f.nodes.remember(n.ID)
	ofName, ttl := f.named(n, spot{dir, name}), f.ttl()
	if f.lasting() && f.nodes.outdated(n, asked) { // its event has passed, and nobody would correct it
		ofName, ttl = unheardTTL, unheardTTL
	}
	out.SetEntryTimeout(ofName)
	if n.IsDir() {
		f.nodes.stands(n.ID, dir, name)
	}
	f.nodes.bare(n, asked, f.ttl())
	f.stat(&out.Attr, f.seen(n))
	out.NodeId, out.Generation = f.node(n.ID), 1 // numbers are never reused
	out.SetAttrTimeout(ttl)
}

// GetAttr is stat(2). A new file with unflushed changes is flushed first, as NFS
// does: the times that a program notes down (git does) are then those that
// everybody sees from now on. A flush that fails is not stat's affair: close
// and fsync report it.
func (f *filesystem) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) (st fuse.Status) {
	defer f.retries.answered(in.Pid, &st)
	if in.NodeId == statsNode {
		f.statsAttr(&out.Attr)
		return fuse.OK
	}
	ino := f.inode(in.NodeId)
	if h := f.handles.file(in.Fh()); h != nil && !h.direct && in.Flags()&fuse.FUSE_GETATTR_FH != 0 {
		h.f.pages.reading(in.Pid) // read(2) asks so, and stat does not
	}
	f.nodes.asked(ino, f.o.OpTimeout)
	defer func() {
		if f.nodes.answered(ino) {
			time.AfterFunc(sizeAnswer, f.notes.stir)
		}
	}()
	if n, left := f.known(ino); n != nil {
		f.stat(&out.Attr, n)
		out.SetTimeout(left)
		return fuse.OK
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	ask := f.getattr
	if ino == f.root {
		ask = f.rootAttr
	}
	n, err := ask(ctx, ino)
	if a, ok := f.nodes.removed(ino, err); ok {
		out.Attr = a
		out.SetTimeout(f.ttl())
		return fuse.OK
	}
	if gone(err) || err == nil && f.nameless(n) && !f.retries.found(in.Pid, ino) {
		f.epoch.Add(1) // as at open
		return fuse.Status(syscall.ESTALE)
	}
	if err != nil {
		return statusOfInode(err)
	}
	f.stat(&out.Attr, n)
	out.SetTimeout(f.ttl())
	return fuse.OK
}

func (f *filesystem) getattr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if fl := f.nodes.file(ino); fl != nil {
		fl.mu.Lock()
		dirty := fl.isDirty() && !fl.withheld()
		fl.mu.Unlock()
		if dirty {
			_ = f.flush(ctx, fl)
			fl.mu.Lock()
			defer fl.mu.Unlock()
			return f.atimes.over(fl.look()), nil // as fresh as the flush's answer
		}
	}
	n, err := f.b.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	return f.seen(n), nil
}

// SetAttr is chmod, chown, truncate and utimens. Changes to a file with
// unflushed writes travel with the flush; so does ftruncate.
func (f *filesystem) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	by := caller{cancel, in.Pid}
	a, st := f.wanted(in)
	if st != fuse.OK {
		return st
	}
	ino := f.inode(in.NodeId)
	h := f.openFor(in)
	if h != nil {
		if err := f.intact(h); err != nil {
			return status(err)
		}
	}
	if a.Size != nil && h == nil { // truncate(2) by name: at once, for everybody
		if err := f.flushInode(by, ino); err != nil {
			return statusOfInode(err)
		}
	}
	ctx, done := f.begin(by)
	defer done()
	if a.Atime != nil {
		if f.nodes.wholeVersion(ino) != 0 {
			f.nodes.cacheMoved(ino, 0, 0) // the next reader is to raise it, and would not come here
		}
		if err := f.atimes.forget(ctx, ino); err != nil {
			return status(err)
		}
	}
	// A request for nothing is chown(path, -1, -1), which Linux takes for a chown, too.
	if a.Mode == nil && (a.UID != nil || a.GID != nil || in.Valid&fuse.FATTR_KILL_SUIDGID != 0 || a.IsZero()) {
		if a.Mode, st = f.modeAfter(ctx, ino, in.Caller, a.IsZero()); st != fuse.OK {
			return st
		}
	}
	n, err := f.setattr(ctx, ino, a, h)
	if err == nil && a.Mode != nil && n.Xattrs[object.XattrACL] != nil {
		err = f.flushInode(by, ino) // the kernel judges by the list, which follows the mode at the cluster
	}
	if err != nil {
		return statusOfInode(err)
	}
	if h != nil && in.Valid&fuse.FATTR_KILL_SUIDGID != 0 {
		h.f.mu.Lock()
		f.killPriv(h.f, in.Caller) // once more, when the answer tells of a mode that others have set
		h.f.unprivileged.there = h.f.isDirty()
		h.f.mu.Unlock()
	}
	if a.Size != nil {
		f.nodes.cut(ino, n.Size)
		f.nodes.reaches(ino, n.Size)
		if fl := f.nodes.file(ino); fl != nil {
			fl.pages.hasTail() // another page is the last now
		}
	} else { // during a truncation the kernel writes no mapped page, and so drops none
		f.notes.beforeSet(n)
	}
	f.attr(&out.Attr, n)
	out.SetTimeout(f.ttl())
	return fuse.OK
}

// openFor is the handle that a SetAttr came through, if it may write.
func (f *filesystem) openFor(in *fuse.SetAttrIn) *handle {
	fh, ok := in.GetFh()
	if !ok {
		return nil
	}
	if h := f.handles.file(fh); h != nil && h.write {
		return h
	}
	return nil
}

// wanted reads the kernel's request.
func (f *filesystem) wanted(in *fuse.SetAttrIn) (a api.SetAttr, st fuse.Status) {
	now := time.Now().UnixNano()
	if mode, ok := in.GetMode(); ok {
		a.Mode = &mode
	}
	if uid, ok := in.GetUID(); ok {
		if uid, ok = f.o.UIDs.stored(uid); !ok {
			return a, fuse.EINVAL
		}
		a.UID = &uid
	}
	if gid, ok := in.GetGID(); ok {
		if gid, ok = f.o.GIDs.stored(gid); !ok {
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

// setattr applies a here, where it can travel with a flush that is due, or at
// the cluster.
func (f *filesystem) setattr(ctx context.Context, ino object.InodeID, a api.SetAttr, h *handle) (*object.Inode, error) {
	fl := f.nodes.file(ino)
	if fl != nil {
		fl.mu.Lock()
		dirty := fl.isDirty()
		if a.Mode != nil {
			fl.unprivileged.there = false // this mode comes after his change
		}
		fl.mu.Unlock()
		if a.Size != nil && h == nil && dirty {
			// Written since SetAttr flushed it.
			if err := f.flush(ctx, fl); err != nil {
				return nil, err
			}
		} else if dirty || a.Size != nil && h != nil {
			n, err := f.setattrHere(ctx, fl, a)
			if n != nil || err != nil {
				return n, err
			}
		}
	}
	if a.Size != nil && h == nil {
		if err := f.snap(ctx, ino); err != nil {
			return nil, err
		}
	}
	asked, until := f.nodes.asking(), time.Now().Add(f.ttl())
	n, err := f.b.SetAttr(ctx, ino, a)
	if err != nil {
		f.nodes.void(true)
		return nil, err
	}
	if n.IsDir() {
		f.nodes.tell(n, asked, until)
	}
	f.notes.own(n)
	if a.Size != nil {
		f.nodes.cacheMoved(ino, 0, 0)
	}
	return f.seen(n), nil
}

// setattrHere applies a in the dirty layer. It returns nil when the file was
// closed meanwhile.
func (f *filesystem) setattrHere(ctx context.Context, fl *file, a api.SetAttr) (*object.Inode, error) {
	to := int64(0)
	if a.Size != nil && *a.Size > 0 {
		to = math.MaxInt64 // behind whatever was appended
	}
	if err := f.admit(ctx, fl, to, false); err != nil {
		return nil, err
	}
	defer fl.mu.Unlock()
	return f.changeLocked(fl, func(l *layer, now int64) {
		if a.Size != nil {
			l.truncate(*a.Size, now)
		}
		l.setAttr(a, now)
	}), nil
}
