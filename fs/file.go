package fs

import (
	"math"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Read serves read(2), or fills the page cache.
func (f *filesystem) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	h := f.handles.file(in.Fh)
	if h == nil {
		if s, ok := f.handles.get(in.Fh).(statsFile); ok {
			return s.read(in)
		}
		return nil, fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	// Use the request's flags, since fcntl(F_SETFL) can change them after the open.
	reading := client.Reading{Off: int64(in.Offset), Direct: h.direct, NoAtime: isSynthetic(in.NodeId) || in.Flags&syscall.O_NOATIME != 0}
	reading.Cached = in.ReadFlags&fuse.READ_LOCKOWNER == 0 // also for the mapping of a direct handle
	reading.Provisional = h.Writable && in.Flags&syscall.O_APPEND != 0 && !reading.Cached
	reply, err := f.kernel.Read(h.cached, in, buf, func(buf []byte, loan *readahead.Loan) (int, error) {
		reading.Loan = loan
		return f.client.Read(r, h.Handle, reading, buf)
	})
	return reply, statusOfInode(err)
}

// Write serves write(2), or takes a page of a shared mapping.
func (f *filesystem) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	h := f.handles.file(in.Fh)
	if h == nil || !h.Writable {
		return 0, fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	// A mapped page goes to the kernel's offset whatever the flags.
	mapped := in.WriteFlags&fuse.WRITE_CACHE != 0
	if mapped && f.mayGetLatePages(h) {
		defer f.latePages.begin(len(data))()
	}
	w := kernel.Write{File: h.cached, In: in, Data: data}
	if !mapped {
		var st fuse.Status
		if w.Appended, st = f.isAppend(h, in); st != fuse.OK {
			return 0, st
		}
	}
	w.Uncache = w.Appended && !h.direct
	change := content.Write{Off: int64(in.Offset), Data: data, Append: w.Appended, Mapped: mapped, Admit: w.Admit}
	change.Sync = h.commits || h.direct && in.Flags&syscall.O_DSYNC != 0 // O_SYNC includes this bit
	if !mapped {                                                         // a page has no caller
		change.KillSuid, change.User = r.killsSuid(in.WriteFlags&fuse.WRITE_KILL_SUIDGID), op.UserWithID(in.Uid)
	}
	written, err := f.client.Write(r, h.Handle, change)
	if written.ModeChanged {
		defer f.kernel.DropAttrs(h.cached)
	}
	if err == nil {
		err = f.kernel.AfterWrite(r, f.client.Ops, &w)
	} else {
		f.kernel.AfterFailedWrite(&w)
	}
	if err != nil {
		return 0, statusOfInode(err)
	}
	// The kernel assumed a different end of file, or is too old to drop what a direct write covers.
	if written.Off != int64(in.Offset) || f.kernel.TracksPages && h.direct && !w.Appended && !f.mapsDirect() {
		f.client.Events.DistrustPages(h.File.ID)
	}
	switch {
	case written.AfterClose:
		err = f.client.Writer.FlushMapped(h.File, f.opts.exitTimeout)
	case change.Sync:
		if err = f.client.Writer.SyncWrite(r, r, h.Handle, written); err != nil {
			f.kernel.AfterFailedWrite(&w)
		}
	}
	return uint32(len(data)), statusOfInode(err)
}

// Flush implements close(2) of one descriptor.
func (f *filesystem) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.OK
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	r.closing = true
	return statusOfInode(f.client.Close(r, r, h.Handle, in.LockOwner))
}

// Fsync makes the file's content and attributes durable.
func (f *filesystem) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	return statusOfInode(f.client.Sync(r, r, h.Handle))
}

// Release drops a handle, after its last descriptor and mapping.
func (f *filesystem) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	if h, ok := f.handles.remove(in.Fh).(*handle); ok {
		f.release(h)
	}
}

func (f *filesystem) release(h *handle) {
	h.countAppender(-1)
	f.kernel.Release(h.cached)
	f.client.Release(h.Handle)
}

// Fallocate punches holes, zeroes ranges (as holes) and extends files.
func (f *filesystem) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil || !h.Writable {
		return fuse.EBADF
	}
	const keep = unix.FALLOC_FL_KEEP_SIZE
	a := content.Allocation{Off: int64(in.Offset), Length: int64(in.Length), Zero: in.Mode&^keep != 0, KeepSize: in.Mode&keep != 0}
	if a.Zero && in.Mode != unix.FALLOC_FL_PUNCH_HOLE|keep && in.Mode&^keep != unix.FALLOC_FL_ZERO_RANGE {
		return fuse.ENOTSUP
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	defer f.showClearedBits(h, h.File.View().Mode)
	err := f.client.Allocate(r, r, h.Handle, a)
	if err == nil && !a.KeepSize {
		f.kernel.NoteGrown(h.cached, a.Off+a.Length)
	}
	if err == nil && h.commits {
		err = f.client.Sync(r, r, h.Handle)
	}
	return statusOfInode(err)
}

// CopyFileRange shares chunks between files without moving data.
func (f *filesystem) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	src, dst := f.handles.file(in.FhIn), f.handles.file(in.FhOut)
	if src == nil || dst == nil || !dst.Writable {
		return 0, fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	defer f.showClearedBits(dst, dst.File.View().Mode)
	from := client.Reading{Off: int64(in.OffIn), NoAtime: src.noAtime}
	copied, err := f.client.Copy(r, r, src.Handle, from, dst.Handle, int64(in.OffOut), int64(min(in.Len, math.MaxInt64)))
	if err == nil && copied > 0 {
		f.kernel.BeforeCopy(dst.cached, int64(in.OffOut)+copied)
	}
	if err == nil && dst.commits {
		err = f.client.Sync(r, r, dst.Handle)
	}
	return uint32(copied), statusOfInode(err)
}

// showClearedBits invalidates the kernel's attributes if a file no longer has a mode, as after a change
// that has cleared setuid. The reply to such a change has no attributes.
func (f *filesystem) showClearedBits(h *handle, mode uint32) {
	if h.File.View().Mode != mode {
		f.kernel.DropAttrs(h.cached)
	}
}

// Lseek implements SEEK_DATA and SEEK_HOLE.
func (f *filesystem) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	return seek(in, out, func(off int64, hole bool) (int64, error) { return f.client.Seek(r, h.Handle, off, hole) })
}

func seek(in *fuse.LseekIn, out *fuse.LseekOut, find func(off int64, hole bool) (int64, error)) fuse.Status {
	if in.Whence != unix.SEEK_DATA && in.Whence != unix.SEEK_HOLE {
		return fuse.EINVAL
	}
	at, err := find(int64(in.Offset), in.Whence == unix.SEEK_HOLE)
	if out.Offset = uint64(at); object.IsKind(err, object.KindRange) {
		return fuse.Status(syscall.ENXIO)
	}
	return statusOfInode(err)
}
