package localfs

import (
	"io/fs"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// VolumeOf describes the filesystem of a directory.
func VolumeOf(dir string) Volume {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return Volume{}
	}
	switch st.Type {
	case unix.MSDOS_SUPER_MAGIC:
		return Volume{timeUnit: 2 * time.Second, NoModes: true}
	case unix.EXFAT_SUPER_MAGIC:
		return Volume{timeUnit: 10 * time.Millisecond, NoModes: true}
	case unix.FUSE_SUPER_MAGIC:
		return Volume{}
	}
	return Volume{honestCtime: true}
}

// ctimeFraction returns the part of a file's change time below one second.
func ctimeFraction(info fs.FileInfo) time.Duration {
	return time.Duration(info.Sys().(*syscall.Stat_t).Ctim.Nsec)
}
