package fs

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/device"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// No handler here may return ENOSYS: the kernel would silently fall back to local locks.

// lockOf converts the kernel's lock.
func lockOf(in *fuse.LkIn) object.Lock {
	if in.LkFlags&fuse.FUSE_LK_FLOCK != 0 {
		return object.Lock{Class: object.LockFlock, Owner: in.Owner, Exclusive: in.Lk.Typ == syscall.F_WRLCK, Last: object.LastByte, PID: in.Lk.Pid}
	}
	return object.Lock{Class: object.LockPOSIX, Owner: in.Owner, Exclusive: in.Lk.Typ == syscall.F_WRLCK,
		First: int64(in.Lk.Start), Last: int64(in.Lk.End), PID: in.Lk.Pid}
}

// GetLk returns a lock that conflicts with the given one.
func (f *filesystem) GetLk(cancel <-chan struct{}, in *fuse.LkIn, out *fuse.LkOut) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	o, err := f.client.TestLock(r, h.Handle, lockOf(in))
	if out.Lk = (fuse.FileLock{Typ: syscall.F_UNLCK}); o != nil {
		out.Lk = fuse.FileLock{Start: uint64(o.First), End: uint64(o.Last), Typ: syscall.F_RDLCK, Pid: o.PID}
		if o.Exclusive {
			out.Lk.Typ = syscall.F_WRLCK
		}
	}
	return statusOfInode(err)
}

// SetLk takes or releases a lock without blocking.
func (f *filesystem) SetLk(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return f.setLock(cancel, in, false)
}

// SetLkw blocks until the lock is granted or a signal arrives. The NFS server of some kernels asks for
// that, and would have no thread left for the unlock. Its clients repeat a refused request.
func (f *filesystem) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return f.setLock(cancel, in, !f.isServer(in.Pid))
}

func (f *filesystem) setLock(cancel <-chan struct{}, in *fuse.LkIn, block bool) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	if in.Lk.Typ == syscall.F_UNLCK {
		return statusOfInode(f.client.Unlock(r, h.Handle, lockOf(in)))
	}
	var waiting context.Context
	if block {
		ctx, stop := r.untilSignal()
		defer stop()
		waiting = ctx
	}
	f.retries.end(in.Pid)
	f.kernel.Paths.NoteLocked(in.Pid)
	st := statusOfInode(f.client.Lock(r, h.Handle, lockOf(in), waiting))
	if st == fuse.EINTR && block && context.Cause(waiting) == errPausing {
		return device.Again
	}
	return st
}
