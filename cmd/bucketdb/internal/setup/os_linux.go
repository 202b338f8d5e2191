package setup

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

func isClockUnsynchronized() bool {
	state, err := unix.Adjtimex(&unix.Timex{}) // without modes it only reads
	return err == nil && state == unix.TIME_ERROR
}

// driveOf returns the name of the block device that has a directory, or "". For a partition it returns the
// whole drive's.
func driveOf(dir string) string {
	var stat unix.Stat_t
	if unix.Stat(dir, &stat) != nil {
		return ""
	}
	device, err := filepath.EvalSymlinks(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return ""
	}
	if exists(filepath.Join(device, "partition")) {
		device = filepath.Dir(device)
	}
	return filepath.Base(device)
}

func isVolatile(dir string) bool {
	var stat unix.Statfs_t
	return unix.Statfs(dir, &stat) == nil && stat.Type == unix.TMPFS_MAGIC
}

func checkWritable(dir string) error { return unix.Access(dir, unix.W_OK) }

// runAs makes a command run as owner, unless that is nil, and die with this process.
func runAs(cmd *exec.Cmd, owner *account) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if owner != nil {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(owner.uid), Gid: uint32(owner.gid)}
	}
}
