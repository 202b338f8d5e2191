//go:build unix

package main

import (
	"io/fs"
	"time"

	"golang.org/x/sys/unix"
)

const (
	localPOSIX    = true // local files have modes, and symlinks a time that can be set
	localTimeUnit = time.Nanosecond

	homeVariable         = "HOME"
	errConnectionRefused = unix.ECONNREFUSED
)

func permissionsOf(info fs.FileInfo) fs.FileMode { return info.Mode().Perm() }

func touchSymlink(path string, modified time.Time) error {
	at := unix.NsecToTimespec(modified.UnixNano())
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return &fs.PathError{Op: "utimensat", Path: path, Err: err}
	}
	return nil
}
