//go:build unix

package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func (osFS) Lock(_ Op, name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return lockOrClose(f)
}

// LockDir is FS.Lock for an existing directory of the operating system.
func LockDir(path string) (io.Closer, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return lockOrClose(f)
}

func lockOrClose(f *os.File) (io.Closer, error) {
	name := f.Name()
	err := retryEINTR(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) })
	if err == nil {
		return lockedFile{f}, nil
	}
	f.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, fmt.Errorf("%s: %w", name, ErrLocked)
	}
	return nil, &fs.PathError{Op: "flock", Path: name, Err: err}
}

type lockedFile struct{ file *os.File }

// Close unlocks first, because a child process shares the lock between its fork and its exec.
func (l lockedFile) Close() error {
	_ = unix.Flock(int(l.file.Fd()), unix.LOCK_UN) // closing releases it too
	return l.file.Close()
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
	return Usage{
		Device:      device,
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
