package localfs

import (
	"io/fs"
	"os"
	"time"
)

// file_unix.go documents these.
const (
	POSIX        = false
	HomeVariable = "USERPROFILE"
)

const umask fs.FileMode = 0o022

// PermissionsOf applies the usual umask, because Go reports every writable file as 0666 here.
func PermissionsOf(info fs.FileInfo) fs.FileMode { return info.Mode().Perm() &^ umask }

// GroupOf returns an unknown group.
func GroupOf(fs.FileInfo) Group { return Group{} }

// OwnerOf returns nil: no file is setuid or setgid.
func OwnerOf(fs.FileInfo) *Owner { return nil }

// NextData finds no holes.
func NextData(*os.File, fs.FileInfo, int64) (from, to int64, ok bool) { return 0, 0, false }

// TouchSymlink does nothing.
func TouchSymlink(string, time.Time) error { return nil }
