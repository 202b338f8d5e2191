package fs

import (
	"cmp"
	"math"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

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

// convertAttr converts an inode to the kernel's attributes.
func (o *Options) convertAttr(a *fuse.Attr, n *object.Inode) {
	*a = fuse.Attr{
		Ino: uint64(n.ID), Size: uint64(n.Size), Blocks: uint64(n.Blocks+511) / 512, Blksize: blockSize,
		Mode: typeBits(n.Type) | n.Mode&0o7777, Nlink: n.Names(), Rdev: n.Rdev,
		Owner: fuse.Owner{Uid: o.owner(n), Gid: o.group(n)},
	}
	a.Atime, a.Atimensec = splitTime(n.Atime)
	a.Mtime, a.Mtimensec = splitTime(n.Mtime)
	a.Ctime, a.Ctimensec = splitTime(n.Ctime)
	if n.Type == object.TypeSymlink {
		a.Size = uint64(len(n.Target))
	}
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

// GetAttr implements stat(2).
func (f *filesystem) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) (st fuse.Status) {
	defer f.noteWalkStatus(&in.InHeader, &st)
	if in.NodeId == statsNode {
		statsAttr(&out.Attr)
		return fuse.OK
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	ino := f.inodeID(in.NodeId)
	var h *handle
	if in.Flags()&fuse.FUSE_GETATTR_FH != 0 { // read(2) and lseek(2) pass a handle; stat does not
		h = f.handles.file(in.Fh())
	}
	if h != nil && !h.direct {
		h.cached.AddReader(in.Pid)
	}
	f.kernel.BeginGetAttr(ino, f.opts.OpTimeout)
	defer f.kernel.EndGetAttr(ino)
	get := f.client.GetAttr
	if ino == f.client.Root.ID && f.commitsFor(in.Pid) { // NFS clients check their cached names by these
		get = f.client.GetCurrentAttr
	}
	n, ttl, err := get(r, ino)
	if h != nil { // the caller would find an end of the file that lacks its writes
		err = cmp.Or(f.client.Writer.CheckRead(h.Handle), err)
	}
	if err != nil {
		return statusOfInode(err)
	}
	if f.client.IsUnlinked(n) && !f.retries.found(in.Pid, ino) {
		return statusStale
	}
	f.kernel.BeforeStat(n)
	f.opts.convertAttr(&out.Attr, n)
	out.SetTimeout(ttl)
	return fuse.OK
}

// SetAttr implements chmod, chown, truncate and utimens.
func (f *filesystem) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	a, st := f.opts.decodeSetAttr(in)
	if st != fuse.OK {
		return st
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	change := client.AttrChange{SetAttr: a, KillSuid: in.Valid&fuse.FATTR_KILL_SUIDGID != 0}
	change.KeepPrivileges = f.grants.noteSetAttr(f.inodeID(in.NodeId), in.Pid, a)
	if err := r.completeKillSuid(f.inodeID(in.NodeId), &change); err != nil {
		return statusOfInode(err)
	}
	if fh, ok := in.GetFh(); ok {
		if h := f.handles.file(fh); h != nil && h.Writable {
			change.Handle = h.Handle
		}
	}
	change.Commit = f.commitsFor(in.Pid)
	n, err := f.client.SetAttr(r, r, f.inodeID(in.NodeId), change)
	if err != nil {
		return statusOfInode(err)
	}
	f.kernel.BeforeSetAttr(n, a.Size != nil)
	f.opts.convertAttr(&out.Attr, n)
	out.SetTimeout(f.client.AttrTTL(n.ID, f.client.Cache.TTL()))
	return fuse.OK
}

// decodeSetAttr converts the kernel's request.
func (o *Options) decodeSetAttr(in *fuse.SetAttrIn) (a api.SetAttr, st fuse.Status) {
	now := time.Now().UnixNano()
	if mode, ok := in.GetMode(); ok {
		a.Mode = &mode
	}
	if uid, ok := in.GetUID(); ok {
		if uid, ok = o.UIDs.stored(uid); !ok {
			return a, fuse.EINVAL
		}
		a.UID = &uid
	}
	if gid, ok := in.GetGID(); ok {
		if gid, ok = o.GIDs.stored(gid); !ok {
			return a, fuse.EINVAL
		}
		a.GID = &gid
	}
	if size, ok := in.GetSize(); ok {
		a.Size = new(int64(size))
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
