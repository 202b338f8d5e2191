package fs

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// abortWedged ends the connection of a mount of ours on dir whose process was killed and cannot end: a thread of it that has
// the kernel drop pages waits for one that is locked for a request, which nobody answers any more, and keeps /dev/fuse open.
// It asks that mount nothing.
func abortWedged(dir string) error {
	var st unix.Statx_t
	if top, _ := MountedAt(dir); top != "fuse."+fuseName || unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_DONT_SYNC, 0, &st) != nil ||
		!servedByKilled(st.Dev_minor) {
		return nil
	}
	var err error
	if os.Geteuid() == 0 { // containers have no /sys/fs/fuse
		err = unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH)
	} else {
		err = os.WriteFile(fmt.Sprintf("/sys/fs/fuse/connections/%d/abort", st.Dev_minor), []byte("1"), 0)
	}
	if err != nil {
		return object.Errorf(object.KindBusy, "%s holds a mount whose process was killed and has not ended; have root remove it: umount -f -l %s: %w", dir, dir, err)
	}
	return nil
}

// servedByKilled reports whether a thread that is to die has the device of a FUSE connection open. Linux tells that since 6.16.
func servedByKilled(connection uint32) bool {
	threads, _ := filepath.Glob("/proc/[0-9]*/task/*")
	for _, thread := range threads {
		id, _ := strconv.ParseUint(filepath.Base(thread), 10, 32)
		if _, killed := endsCall(uint32(id)); !killed {
			continue
		}
		files, _ := filepath.Glob(thread + "/fdinfo/*")
		for _, file := range files {
			if info, _ := os.ReadFile(file); strings.Contains(string(info), fmt.Sprintf("fuse_connection:\t%d\n", connection)) {
				return true
			}
		}
	}
	return false
}
