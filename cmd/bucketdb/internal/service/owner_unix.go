//go:build unix

package service

import (
	"fmt"
	"io/fs"
	"syscall"
)

// ownerOf returns the IDs of a file's owner and group, in the form that os/user has.
func ownerOf(info fs.FileInfo) (uid, gid string) {
	stat := info.Sys().(*syscall.Stat_t)
	return fmt.Sprint(stat.Uid), fmt.Sprint(stat.Gid)
}
