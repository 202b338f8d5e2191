//go:build unix

package datadir

import (
	"io/fs"
	"syscall"
)

// allocated returns the disk space of a file. Badger's logs are sparse, and far longer than that.
func allocated(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return info.Size()
}
