package vfs

import (
	"cmp"
	"io/fs"

	"golang.org/x/sys/unix"
)

// blockSize is the unit of the counts. Bsize is the preferred I/O size.
func blockSize(vfs *unix.Statfs_t) uint64 { return uint64(cmp.Or(vfs.Frsize, vfs.Bsize)) }

// Sync is fdatasync, which spares the journal commit that only a new mtime would cost.
func (f osFile) Sync(_ Op) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var syncErr error
	err = raw.Control(func(fd uintptr) {
		syncErr = retryEINTR(func() error { return unix.Fdatasync(int(fd)) })
	})
	if err == nil && syncErr != nil {
		err = &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: syncErr}
	}
	return err
}
