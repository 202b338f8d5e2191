package fs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// errnoOf maps error kinds to errno. A kind that a program cannot act on is EIO.
func errnoOf(k object.Kind) syscall.Errno {
	switch k {
	case object.KindNotFound, object.KindBucketNotFound:
		return syscall.ENOENT
	case object.KindExists, object.KindBucketExists:
		return syscall.EEXIST
	case object.KindNotEmpty:
		return syscall.ENOTEMPTY
	case object.KindIsDirectory:
		return syscall.EISDIR
	case object.KindNotDirectory:
		return syscall.ENOTDIR
	case object.KindInvalid, object.KindRange:
		return syscall.EINVAL
	case object.KindNameTooLong:
		return syscall.ENAMETOOLONG
	case object.KindTooLarge:
		return syscall.EFBIG
	case object.KindNoSpace:
		return syscall.ENOSPC
	case object.KindQuota:
		return syscall.EDQUOT
	case object.KindPermission, object.KindUnauthenticated:
		return syscall.EACCES
	case object.KindReadOnly:
		return syscall.EROFS
	case object.KindCanceled:
		return syscall.EINTR
	case object.KindStale:
		return syscall.ESTALE
	case object.KindTooManyLinks:
		return syscall.EMLINK
	case object.KindLoop:
		return syscall.EINVAL // rename into its own subtree; the kernel detects symlink loops
	case object.KindCrossDevice:
		return syscall.EXDEV
	case object.KindNotSupported:
		return syscall.ENOTSUP
	case object.KindBusy:
		return syscall.EBUSY
	case object.KindNoAttr:
		return syscall.ENODATA
	case object.KindDeadlock:
		return syscall.EDEADLK
	case object.KindNoLocks:
		return syscall.ENOLCK
	}
	return syscall.EIO
}

// status converts err to a reply to the kernel.
func status(err error) fuse.Status {
	if errno, exact := err.(syscall.Errno); exact || err == nil {
		return fuse.Status(errno)
	}
	return fuse.Status(errnoOf(object.KindOf(err)))
}

// statusOfInode is status for an operation on an inode that the kernel references: a missing inode
// is a stale handle.
func statusOfInode(err error) fuse.Status {
	if object.IsKind(err, object.KindNotFound) && err != syscall.ENOENT {
		return statusStale
	}
	return status(err)
}

// statusOfHandle is statusOfInode for the lookup of a file handle. An NFS server retries after ETIMEDOUT,
// and takes the handle for stale after any other error.
func statusOfHandle(err error) fuse.Status {
	if st := statusOfInode(err); st != fuse.EIO {
		return st
	}
	return fuse.Status(syscall.ETIMEDOUT)
}

const statusStale = fuse.Status(syscall.ESTALE)
