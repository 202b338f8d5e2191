//go:build unix

package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
)

func (osFS) Lock(_ Op, name string) (io.Closer, error) {
	f, err := filelock.Take(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (osFS) Usage(_ Op, dir string) (Usage, error) {
	var vfs unix.Statfs_t
	var st unix.Stat_t
	if err := retryEINTR(func() error { return unix.Statfs(dir, &vfs) }); err != nil {
		return Usage{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if err := retryEINTR(func() error { return unix.Stat(dir, &st) }); err != nil {
		return Usage{}, &fs.PathError{Op: "stat", Path: dir, Err: err}
	}
	return usageOf(&vfs, uint64(st.Dev)), nil
}

func usageOf(vfs *unix.Statfs_t, device uint64) Usage {
	block := blockSize(vfs)
	pool, dataset := poolOf(vfs, device)
	return Usage{
		Device:      pool,
		Dataset:     dataset,
		TotalBytes:  vfs.Blocks * block,
		FreeBytes:   vfs.Bavail * block,
		TotalInodes: vfs.Files,
		FreeInodes:  vfs.Ffree,
	}
}

func retryEINTR(call func() error) error {
	for {
		if err := call(); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}
