package chunk

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// beginWriteout has the kernel begin to write a range, so that the sync at the
// end has less to wait for. It promises nothing, and neither does its success:
// an error of the disk comes back from that sync.
func beginWriteout(f vfs.File, off, n int64) {
	_ = control(f, func(fd uintptr) error { return unix.SyncFileRange(int(fd), off, n, unix.SYNC_FILE_RANGE_WRITE) })
}

// setDirect turns O_DIRECT on or off. It fails on a filesystem that lacks it.
func setDirect(f vfs.File, on bool) error {
	return control(f, func(fd uintptr) error {
		flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
		if err != nil {
			return err
		}
		if flags &^= unix.O_DIRECT; on {
			flags |= unix.O_DIRECT
		}
		_, err = unix.FcntlInt(fd, unix.F_SETFL, flags)
		return err
	})
}

// writeParts writes parts with one call, and returns how many bytes it wrote.
func writeParts(f vfs.File, parts [][]byte, off int64) (written int64) {
	_ = control(f, func(fd uintptr) error {
		n, err := unix.Pwritev(int(fd), parts, off)
		written = int64(max(n, 0))
		return err
	})
	return written
}

// preallocate reserves a file's blocks in one piece. If it fails, the writes allocate them.
func preallocate(f vfs.File, size int64) {
	_ = control(f, func(fd uintptr) error { return unix.Fallocate(int(fd), 0, 0, size) })
}

// control runs fn on the descriptor of a file of the operating system.
func control(f vfs.File, fn func(fd uintptr) error) error {
	c, ok := f.(syscall.Conn)
	if !ok {
		return errors.ErrUnsupported
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var fnErr error
	err = raw.Control(func(fd uintptr) { fnErr = fn(fd) })
	return errors.Join(err, fnErr)
}
