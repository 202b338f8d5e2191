package chunk

import (
	"errors"
	"slices"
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
func writeParts(f vfs.File, parts [][]byte, off int64) int64 {
	parts = slices.Clone(parts) // the call may outlast its caller
	var n int
	err := control(f, func(fd uintptr) (err error) {
		n, err = unix.Pwritev(int(fd), parts, off)
		return err
	})
	if err != nil {
		return 0
	}
	return int64(n)
}

// preallocate reserves a file's blocks in one piece. If it fails, the writes allocate them.
func preallocate(f vfs.File, size int64) {
	_ = control(f, func(fd uintptr) error { return unix.Fallocate(int(fd), 0, 0, size) })
}

// punchHole frees the blocks of a range, which then reads as zeros. It reports whether it could.
func punchHole(f vfs.File, off, n int64) bool {
	return control(f, func(fd uintptr) error {
		return unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	}) == nil
}

// dropCache has the kernel forget the clean pages of a file from an offset on.
func dropCache(f vfs.File, off int64) {
	_ = control(f, func(fd uintptr) error { return unix.Fadvise(int(fd), off, 0, unix.FADV_DONTNEED) })
}

// forbidReadAhead has the kernel read no more of a file than it is asked for, in single pages.
func forbidReadAhead(f vfs.File) {
	_ = control(f, func(fd uintptr) error { return unix.Fadvise(int(fd), 0, 0, unix.FADV_RANDOM) })
}

// prefetch has the kernel begin to read a range, and nothing beyond it.
func prefetch(f vfs.File, off, n int64) {
	_ = control(f, func(fd uintptr) error { return unix.Fadvise(int(fd), off, n, unix.FADV_WILLNEED) })
}

// control runs fn on the descriptor of a file of the operating system. After ErrHung, fn may still
// be running.
func control(f vfs.File, fn func(fd uintptr) error) error {
	c, ok := unwatched(f).(syscall.Conn)
	if !ok {
		return errors.ErrUnsupported
	}
	if watched, ok := f.(*watchedFile); ok {
		var fnErr error // a refused hint is no fault of the disk, so the watchdog does not see it
		if err := watched.w.run(func() error { fnErr = control(watched.base, fn); return nil }); err != nil {
			return err
		}
		return fnErr
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var fnErr error
	err = raw.Control(func(fd uintptr) { fnErr = fn(fd) })
	return errors.Join(err, fnErr)
}
