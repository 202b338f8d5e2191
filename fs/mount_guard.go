package fs

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/device"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A guard is a dead mount beneath a live one, which keeps the directory below them from showing: see
// Options.Guarded. It has the type and the source of a real mount, so whatever can remove a dead
// mount can remove a guard, and a mount that has died can serve as one.

// placeGuard leaves exactly one dead mount on o.Dir, and never uncovers the directory on the way.
func placeGuard(o Options) error {
	for {
		stack, err := mountsOn(o.Dir)
		if err != nil {
			return err
		}
		if len(stack) == 0 {
			fd, err := device.Mount(o.Dir, mountOptions(o))
			if err != nil {
				return err
			}
			return unix.Close(fd)
		}
		if top := stack[len(stack)-1]; top.kind != "fuse."+fuseName || !hasDied(o.Dir, top) {
			return object.Errorf(object.KindExists, "something is mounted on %s already; unmount it first", o.Dir)
		}
		if len(stack) == 1 {
			return nil
		}
		if err := unix.Unmount(o.Dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return os.NewSyscallError("umount", err)
		}
	}
}

// hasDied reports whether the topmost mount on dir has lost its process, or has failed. A container
// that has such a mount keeps it, and so never sees the next.
func hasDied(dir string, top mountEntry) bool {
	abortInPlace(dir, top)
	return isDisconnected(unix.Statfs(dir, new(unix.Statfs_t))) || keeper.HasFailed(dir)
}

// AbortWedged fails all calls on the BucketDB mounts whose process was killed but cannot exit, which
// would otherwise hang. They stay mounted. If dirs are given, it looks only at those.
func AbortWedged(dirs ...string) error {
	table, err := mountTable()
	for _, m := range table {
		if m.kind == "fuse."+fuseName && (len(dirs) == 0 || slices.Contains(dirs, m.dir)) {
			abortInPlace(m.dir, m)
		}
	}
	return err
}

// abortInPlace is abortWedged, but leaves the mount where it is.
func abortInPlace(dir string, top mountEntry) {
	root, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(root)
	if connection, err := connectionOf(dir); err == nil && procfs.ServedByKilled(connection, top.owner()) {
		// This aborts, and then fails, because the descriptor keeps the mount busy.
		if unix.Unmount(fmt.Sprint("/proc/self/fd/", root), unix.MNT_FORCE) == unix.EPERM {
			_ = abortAsOwner(connection) // the next mount says what is left to do
		}
	}
}
