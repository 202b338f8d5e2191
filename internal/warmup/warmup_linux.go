// Package warmup is the ioctl with which "bucketdb warmup" has a mount fill its cache directory.
// Reading the files would not do: the page cache may answer, and a mount drops what it cannot cache
// without an error.
package warmup

import (
	"errors"
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// MaxLength is the most bytes that one call covers.
const MaxLength = 1 << 20

// Args is the argument of the ioctl, in the machine's byte order.
type Args struct {
	// Offset and Length are the range of the file to cache. Offset is a multiple of MaxLength. A
	// Length of 0 caches nothing, and is valid for a directory too.
	Offset, Length int64
	// Fetched is set to the bytes of the range that the cache directory lacked.
	Fetched int64
	// Capacity is set to the bytes that the cache directory keeps through an eviction.
	Capacity int64
}

// Command is _IOWR('B', 0xDB, Args). Its size determines what the kernel copies.
const Command = 3<<30 | uint32(unsafe.Sizeof(Args{}))<<16 | 'B'<<8 | 0xDB

// The errors of a mount, besides those of reading. Other filesystems return ENOTTY.
const (
	ErrNoCache = unix.ENODEV // the mount has no cache directory
	ErrFull    = unix.ENOSPC // the cache directory did not accept the data
	ErrChanged = unix.EAGAIN // the file's content has changed since it was opened
)

// Call has the mount cache a range of an open file. The data is in the cache directory when it
// returns.
func Call(f *os.File, offset, length int64) (Args, error) {
	args := Args{Offset: offset, Length: length}
	conn, err := f.SyscallConn()
	if err != nil {
		return args, err
	}
	errno := unix.EINTR
	err = conn.Control(func(fd uintptr) {
		for errors.Is(errno, unix.EINTR) {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, fd, uintptr(Command), uintptr(unsafe.Pointer(&args)))
		}
	})
	if err == nil && errno != 0 {
		err = &fs.PathError{Op: "warm up", Path: f.Name(), Err: errno}
	}
	return args, err
}
