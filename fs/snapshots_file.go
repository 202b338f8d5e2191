package fs

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// snapshotFile is an open file of a snapshot, and the source of its prefetching.
type snapshotFile struct {
	*core
	node     *snapshotNode
	prefetch *readahead.Reader
}

// grantsPrivileges reports whether executing a file could change the caller's rights.
func grantsPrivileges(n *object.Inode) bool {
	const setgid = syscall.S_ISGID | syscall.S_IXGRP
	return n.Mode&syscall.S_ISUID != 0 || n.Mode&setgid == setgid || n.Xattrs[object.XattrCapability] != nil
}

// Open opens a file for reading. Its one request checks the user's rights and, the first time,
// brings a small file's content. The kernel keeps its pages.
func (s *snapshotsFS) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n, ok := s.snapshotNodes.get(in.NodeId)
	switch {
	case !ok:
		return s.RawFileSystem.Open(cancel, in, out)
	case n == nil:
		return statusStale
	case in.Flags&fuse.FMODE_EXEC != 0 && grantsPrivileges(n.inode):
		return fuse.EACCES // nobody can patch a flaw in it
	}
	ctx, done := s.begin(caller{cancel, in.Pid})
	defer done()
	small := int64(readahead.SmallFile)
	if n.opened.Swap(true) && !s.opts.DirectIO {
		small = 0
	}
	_, content, err := n.tree.GetWithContent(ctx, n.key, small)
	if err != nil {
		return statusOfInode(err)
	}
	h := &snapshotFile{core: s.core, node: n}
	h.prefetch = readahead.NewReader(s.reader.budget, h)
	h.prefetch.Seed(content, n.inode.Version, icache.ShortTTL)
	out.Fh, out.OpenFlags = s.handles.add(h), fuse.FOPEN_KEEP_CACHE|fuse.FOPEN_NOFLUSH
	if s.opts.DirectIO {
		out.OpenFlags |= fuse.FOPEN_DIRECT_IO
	}
	return fuse.OK
}

// Read serves prefetched data, or else the cluster's.
func (s *snapshotsFS) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	if !s.snapshotNodes.covers(in.NodeId) {
		return s.RawFileSystem.Read(cancel, in, buf)
	}
	h, ok := s.handles.get(in.Fh).(*snapshotFile)
	if !ok {
		return nil, fuse.EBADF
	}
	ctx, done := s.begin(caller{cancel, in.Pid})
	defer done()
	off, inode := int64(in.Offset), h.node.inode
	buf = buf[:max(0, min(int64(len(buf)), int64(in.Size), inode.Size-off))]
	_, err := s.validity(ctx, h.node)
	if err == nil && len(buf) > 0 {
		err = h.prefetch.Read(ctx, off, buf, inode)
	}
	if err != nil {
		return nil, statusOfInode(err)
	}
	s.metrics.read.Add(float64(len(buf)))
	return fuse.ReadResultData(buf), fuse.OK
}

// Fetch reads a range. A short response is an error, never padded with zeros.
func (h *snapshotFile) Fetch(ctx context.Context, off int64, dst []byte, _ *object.Inode) ([]byte, error) {
	n, err := h.node.tree.ReadAt(ctx, h.node.key, dst, off)
	if err == nil && n < len(dst) {
		err = object.Errorf(object.KindIncomplete, "received %d of %d bytes at offset %d of %q in a snapshot", n, len(dst), off, h.node.key)
	}
	return nil, err
}

func (h *snapshotFile) BeginPrefetch() (context.Context, func())      { return h.begin(caller{}) }
func (h *snapshotFile) Store(*object.Inode, int64, []byte)            {}
func (h *snapshotFile) IsCurrent(context.Context, *object.Inode) bool { return true }

// Release closes a file.
func (s *snapshotsFS) Release(cancel <-chan struct{}, in *fuse.ReleaseIn) {
	if !s.snapshotNodes.covers(in.NodeId) {
		s.RawFileSystem.Release(cancel, in)
	} else if h, ok := s.handles.remove(in.Fh).(*snapshotFile); ok {
		h.prefetch.Drop()
	}
}

// Lseek implements SEEK_DATA and SEEK_HOLE. A file without holes needs no request.
func (s *snapshotsFS) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	n, ok := s.snapshotNodes.get(in.NodeId)
	switch {
	case !ok:
		return s.RawFileSystem.Lseek(cancel, in, out)
	case in.Whence != unix.SEEK_DATA && in.Whence != unix.SEEK_HOLE:
		return fuse.EINVAL
	case in.Offset >= uint64(n.inode.Size):
		return fuse.Status(syscall.ENXIO)
	case n.inode.Blocks >= n.inode.Size:
		if out.Offset = in.Offset; in.Whence == unix.SEEK_HOLE {
			out.Offset = uint64(n.inode.Size)
		}
		return fuse.OK
	}
	ctx, done := s.begin(caller{cancel, in.Pid})
	defer done()
	at, err := n.tree.Seek(ctx, n.key, int64(in.Offset), diskBlock, in.Whence == unix.SEEK_HOLE)
	if object.IsKind(err, object.KindRange) {
		return fuse.Status(syscall.ENXIO)
	}
	out.Offset = uint64(at)
	return statusOfInode(err)
}

// CopyFileRange returns EXDEV for a source in a snapshot, so that the kernel reads and writes.
func (s *snapshotsFS) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	if s.snapshotNodes.covers(in.NodeId) {
		return 0, fuse.EXDEV
	}
	return s.RawFileSystem.CopyFileRange(cancel, in)
}

// Fsync has nothing to do in a snapshot.
func (s *snapshotsFS) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if s.snapshotNodes.covers(in.NodeId) {
		return fuse.OK
	}
	return s.RawFileSystem.Fsync(cancel, in)
}

// lockImmutable answers a lock request for a file of a snapshot. It refuses exclusive locks, so
// shared ones never conflict and need no record.
func lockImmutable(in *fuse.LkIn) fuse.Status {
	if in.Lk.Typ == syscall.F_WRLCK {
		return fuse.EROFS
	}
	return fuse.OK
}

func (s *snapshotsFS) GetLk(cancel <-chan struct{}, in *fuse.LkIn, out *fuse.LkOut) fuse.Status {
	if s.snapshotNodes.covers(in.NodeId) {
		out.Lk = fuse.FileLock{Typ: syscall.F_UNLCK}
		return fuse.OK
	}
	return s.RawFileSystem.GetLk(cancel, in, out)
}

func (s *snapshotsFS) SetLk(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	if s.snapshotNodes.covers(in.NodeId) {
		return lockImmutable(in)
	}
	return s.RawFileSystem.SetLk(cancel, in)
}

func (s *snapshotsFS) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	if s.snapshotNodes.covers(in.NodeId) {
		return lockImmutable(in)
	}
	return s.RawFileSystem.SetLkw(cancel, in)
}
