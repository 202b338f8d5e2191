package fs

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenDir opens a listing.
func (s *snapshotsFS) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n, ok := s.nodes.get(in.NodeId)
	switch {
	case !ok:
		return s.RawFileSystem.OpenDir(cancel, in, out)
	case n == nil:
		return statusStale
	}
	out.Fh = s.live.handles.addDir(in, s.live.openSnapshotDir(n))
	return fuse.OK
}

func (f *filesystem) openSnapshotDir(n *history.Node) *client.Dir {
	fetch := func(ctx context.Context, cursor string, limit int) ([]object.DirEntry, string, error) {
		return f.client.Snapshots.ReadDir(ctx, n, cursor, limit)
	}
	return f.client.OpenSyntheticDir(object.InodeID(n.Ino()), object.InodeID(n.Parent), fetch)
}

// ReadDirPlus lists names with attributes. Entries with extended attributes are left to a lookup.
func (s *snapshotsFS) ReadDirPlus(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	dir, ok := s.nodes.get(in.NodeId)
	if !ok {
		return s.RawFileSystem.ReadDirPlus(cancel, in, out)
	}
	return s.live.list(cancel, in, out, func(_ *client.Dir, l client.Listed, out *fuse.EntryOut) {
		if l.Attr != nil && l.Plain {
			s.fillEntry(out, snapshotPath{dir: in.NodeId, name: l.Name}, dir.Child(l.Name, l.Attr))
		}
	})
}

// FsyncDir has nothing to do in a snapshot.
func (s *snapshotsFS) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if s.nodes.covers(in.NodeId) {
		return fuse.OK
	}
	return s.RawFileSystem.FsyncDir(cancel, in)
}

// grantsPrivileges reports whether executing a file could change the caller's rights.
func grantsPrivileges(n *object.Inode) bool {
	const setgid = syscall.S_ISGID | syscall.S_IXGRP
	return n.Mode&syscall.S_ISUID != 0 || n.Mode&setgid == setgid || n.Xattrs[object.XattrCapability] != nil
}

// Open opens a file for reading. The kernel keeps its pages.
func (s *snapshotsFS) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n, ok := s.nodes.get(in.NodeId)
	switch {
	case !ok:
		return s.RawFileSystem.Open(cancel, in, out)
	case n == nil:
		return statusStale
	case in.Flags&fuse.FMODE_EXEC != 0 && grantsPrivileges(n.Inode):
		return fuse.EACCES // nobody can patch a flaw in it
	}
	r := s.live.request(cancel, &in.InHeader)
	defer r.end()
	h, err := s.source.Open(r, n, !s.live.opts.DirectIO)
	if err != nil {
		return statusOfInode(err)
	}
	out.Fh, out.OpenFlags = s.live.handles.add(&in.InHeader, h, journal.Opened{}), fuse.FOPEN_KEEP_CACHE|fuse.FOPEN_NOFLUSH
	if s.live.opts.DirectIO {
		out.OpenFlags |= fuse.FOPEN_DIRECT_IO
	}
	return fuse.OK
}

// Read serves prefetched data, or else the cluster's.
func (s *snapshotsFS) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	if !s.nodes.covers(in.NodeId) {
		return s.RawFileSystem.Read(cancel, in, buf)
	}
	h, ok := s.live.handles.get(in.Fh).(*history.File)
	if !ok {
		return nil, fuse.EBADF
	}
	r := s.live.request(cancel, &in.InHeader)
	defer r.end()
	n, err := s.source.Read(r, h, int64(in.Offset), buf[:min(len(buf), int(in.Size))])
	if err != nil {
		return nil, statusOfInode(err)
	}
	s.live.client.Metrics.Read.Add(float64(n))
	return fuse.ReadResultData(buf[:n]), fuse.OK
}

// Release closes a file.
func (s *snapshotsFS) Release(cancel <-chan struct{}, in *fuse.ReleaseIn) {
	if !s.nodes.covers(in.NodeId) {
		s.RawFileSystem.Release(cancel, in)
	} else if h, ok := s.live.handles.remove(in.Fh).(*history.File); ok {
		h.Drop()
	}
}

// Lseek implements SEEK_DATA and SEEK_HOLE.
func (s *snapshotsFS) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	n, ok := s.nodes.get(in.NodeId)
	if !ok {
		return s.RawFileSystem.Lseek(cancel, in, out)
	}
	r := s.live.request(cancel, &in.InHeader)
	defer r.end()
	return seek(in, out, func(off int64, hole bool) (int64, error) { return s.source.Seek(r, n, off, hole) })
}

// CopyFileRange returns EXDEV for a source in a snapshot, so that the kernel reads and writes.
func (s *snapshotsFS) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	if s.nodes.covers(in.NodeId) {
		return 0, fuse.EXDEV
	}
	return s.RawFileSystem.CopyFileRange(cancel, in)
}

// Fsync has nothing to do in a snapshot.
func (s *snapshotsFS) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if s.nodes.covers(in.NodeId) {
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
	if s.nodes.covers(in.NodeId) {
		out.Lk = fuse.FileLock{Typ: syscall.F_UNLCK}
		return fuse.OK
	}
	return s.RawFileSystem.GetLk(cancel, in, out)
}

func (s *snapshotsFS) SetLk(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	if s.nodes.covers(in.NodeId) {
		return lockImmutable(in)
	}
	return s.RawFileSystem.SetLk(cancel, in)
}

func (s *snapshotsFS) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	if s.nodes.covers(in.NodeId) {
		return lockImmutable(in)
	}
	return s.RawFileSystem.SetLkw(cancel, in)
}
