//go:build unix

package filelock

import (
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Take opens a file or directory with the flags of os.OpenFile, and locks it without waiting.
func Take(name string, flag int) (*File, error) {
	f, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err == nil {
		return &File{f}, nil
	}
	f.Close()
	if err == unix.EWOULDBLOCK {
		return nil, fmt.Errorf("%s: %w", name, ErrLocked)
	}
	return nil, &fs.PathError{Op: "flock", Path: name, Err: err}
}

// Close unlocks first, because a child process shares the lock between its fork and its exec.
func (f *File) Close() error {
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // closing releases it too
	return f.File.Close()
}
