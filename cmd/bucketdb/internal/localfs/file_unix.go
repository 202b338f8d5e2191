//go:build unix

package localfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// POSIX is whether local files have modes, and symlinks a time that can be set.
const POSIX = true

// HomeVariable names the environment variable with the user's home directory.
const HomeVariable = "HOME"

// PermissionsOf returns the mode that a copy of a file gets.
func PermissionsOf(info fs.FileInfo) fs.FileMode { return info.Mode() & modeBits }

// umask is read at the start, because reading it means changing it for a moment.
var umask = func() fs.FileMode {
	mask := unix.Umask(0o077)
	unix.Umask(mask)
	return fs.FileMode(mask)
}()

// GroupOf returns the group of a local file.
func GroupOf(info fs.FileInfo) Group { return Group{info.Sys().(*syscall.Stat_t).Gid, true} }

// OwnerOf returns nil unless info is of a setuid or setgid file.
func OwnerOf(info fs.FileInfo) *Owner {
	if !info.Mode().IsRegular() || !RunsAsOwner(info.Mode()) {
		return nil
	}
	st := info.Sys().(*syscall.Stat_t)
	return &Owner{st.Uid, st.Gid}
}

// NextData returns the first range of data from an offset on, which is empty at the end of the
// file. It is not ok for a file that occupies its whole size, or whose holes cannot be found.
func NextData(f *os.File, info fs.FileInfo, at int64) (from, to int64, ok bool) {
	if info.Sys().(*syscall.Stat_t).Blocks*512 >= info.Size() {
		return 0, 0, false
	}
	from, err := f.Seek(at, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return info.Size(), info.Size(), true
	}
	if err == nil {
		to, err = f.Seek(from, unix.SEEK_HOLE)
	}
	return from, to, err == nil
}

// TouchSymlink sets the times of a symlink itself.
func TouchSymlink(path string, modified time.Time) error {
	at := unix.NsecToTimespec(modified.UnixNano())
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return &fs.PathError{Op: "utimensat", Path: path, Err: err}
	}
	return nil
}
