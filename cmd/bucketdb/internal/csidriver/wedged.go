//go:build linux

package csidriver

import (
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A mount is wedged if it is killed while one of its threads invalidates a page that is locked for a
// request. That wait cannot be interrupted and keeps /dev/fuse open, so the request never ends, and
// every later call on the volume hangs. Only an abort of the connection ends that.

// wedgePoll is how often a mount is inspected. No signal tells of a process that has only begun to exit.
const wedgePoll = 500 * time.Millisecond

// abortIfWedged returns once the process has exited, or was killed and has lost its connection.
func (p *mountProcess) abortIfWedged(log *slog.Logger) {
	tick := time.NewTicker(wedgePoll)
	defer tick.Stop()
	for !isDying(p.cmd.Process.Pid) {
		select {
		case <-p.exited:
			return
		case <-tick.C:
		}
	}
	if err := p.abortConnection(); err != nil {
		log.Error("cannot abort the connection of a killed mount; if its pod hangs, run 'umount -f' on the node", "error", err)
	}
}

// isDying reports whether the main thread of a process has ended, or is about to.
func isDying(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // there is none once it has exited
	for line := range strings.Lines(string(status)) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), ":\t"); name {
		case "State":
			if strings.HasPrefix(value, "Z") {
				return true
			}
		case "SigPnd", "ShdPnd":
			if pending, _ := strconv.ParseUint(value, 16, 64); pending&(1<<(unix.SIGKILL-1)) != 0 {
				return true
			}
		}
	}
	return false
}

// deviceOf returns the device number of a file, without a request to its filesystem.
func deviceOf(dir int, path string) (uint64, error) {
	var st unix.Statx_t
	err := unix.Statx(dir, path, unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st)
	return unix.Mkdev(st.Dev_major, st.Dev_minor), os.NewSyscallError("statx", err)
}

// abortConnection fails all present and future calls on the mount, unless it has exited or is no longer
// on its directory. A container has no /sys/fs/fuse, so it uses a forced unmount, which aborts first.
// Its own descriptor makes the unmount itself fail, so the directory is never bare.
func (p *mountProcess) abortConnection() error {
	root, err := unix.Open(p.dir, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == unix.ENOENT { // it is unpublished
		return nil
	} else if err != nil {
		return os.NewSyscallError("open", err)
	}
	defer unix.Close(root)
	// Once the process is gone, its successor may have the same device number.
	if found, err := deviceOf(root, ""); err != nil || found != p.device || p.cmd.Process.Signal(unix.Signal(0)) != nil {
		return err
	}
	// EINVAL says that it was detached meanwhile.
	if err := unix.Unmount(fmt.Sprint("/proc/self/fd/", root), unix.MNT_FORCE); err != unix.EBUSY && err != unix.EINVAL {
		return os.NewSyscallError("umount", err)
	}
	return nil
}
