package chunk

import (
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// beginWriteout has the kernel begin to write a range, so that the sync at the
// end has less to wait for. It promises nothing, and neither does its success:
// an error of the disk comes back from that sync.
func beginWriteout(f vfs.File, off, n int64) {
	c, ok := f.(syscall.Conn)
	if !ok {
		return // not a file of the operating system
	}
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SyncFileRange(int(fd), off, n, unix.SYNC_FILE_RANGE_WRITE) })
	}
}
