//go:build linux

package csidriver

import (
	"log/slog"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
)

// A mount is wedged if it is killed while one of its threads invalidates a page that is locked for a
// request. That wait cannot be interrupted and keeps /dev/fuse open, so the request never ends, and
// every later call on the volume hangs. If its keeper is gone too, only an abort of the connection ends that.

// wedgePoll is how often a mount is inspected. No signal tells of a process that has only begun to exit.
const wedgePoll = 500 * time.Millisecond

// abortIfWedged returns once the process and its workers have exited.
func (p *mountProcess) abortIfWedged(log *slog.Logger) {
	tick := time.NewTicker(wedgePoll)
	defer tick.Stop()
	for {
		select {
		case <-p.exited:
			return
		case <-tick.C:
		}
		if !keeper.IsDying(strconv.Itoa(p.cmd.Process.Pid)) {
			continue
		}
		if err := fs.AbortWedged(p.dir); err != nil {
			log.Error("cannot abort the connection of a killed mount; if its pod hangs, run 'umount -f' on the node", "error", err)
		}
	}
}

// deviceOf returns the device number of a file, without a request to its filesystem.
func deviceOf(dir int, path string) (uint64, error) {
	var st unix.Statx_t
	err := unix.Statx(dir, path, unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st)
	return unix.Mkdev(st.Dev_major, st.Dev_minor), os.NewSyscallError("statx", err)
}
