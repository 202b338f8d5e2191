package fs

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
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
			device, err := mountOnTop(o.Dir, mountOptions(o))
			if err != nil {
				return err
			}
			return unix.Close(device)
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

// hasDied reports whether the topmost mount on dir has lost its process.
func hasDied(dir string, top mountEntry) bool {
	abortInPlace(dir, top)
	return unix.Statfs(dir, new(unix.Statfs_t)) == unix.ENOTCONN
}

// AbortWedged fails all calls on the BucketDB mounts whose process was killed but cannot exit, which
// would otherwise hang. They stay mounted. It needs root.
func AbortWedged() error {
	table, err := mountTable()
	for _, m := range table {
		if m.kind == "fuse."+fuseName {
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
		_ = unix.Unmount(fmt.Sprint("/proc/self/fd/", root), unix.MNT_FORCE)
	}
}

// mountOnTop mounts on dir, and returns the connection's descriptor. go-fuse cannot do that on a dead
// mount, because it calls stat first.
func mountOnTop(dir string, m *fuse.MountOptions) (device int, err error) {
	if device, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return 0, &os.PathError{Op: "open", Path: "/dev/fuse", Err: err}
	}
	flags := cmp.Or(m.DirectMountFlags, unix.MS_NOSUID|unix.MS_NODEV)
	data := []string{fmt.Sprintf("fd=%d,rootmode=%o,user_id=%d,group_id=%d,max_read=%d", device, unix.S_IFDIR, os.Geteuid(), os.Getegid(), m.MaxWrite)}
	if m.AllowOther {
		data = append(data, "allow_other")
	}
	for _, option := range m.Options {
		switch option {
		case "suid":
			flags &^= unix.MS_NOSUID
		case "dev":
			flags &^= unix.MS_NODEV
		default:
			data = append(data, option)
		}
	}
	if err := unix.Mount(m.FsName, dir, "fuse."+m.Name, flags, strings.Join(data, ",")); err != nil {
		unix.Close(device)
		return 0, &os.PathError{Op: "mount", Path: dir, Err: err}
	}
	return device, nil
}

// unmounter is a fuse.Server or a guardedMount.
type unmounter interface{ Unmount() error }

// guardedMount is a mount on top of a guard.
type guardedMount struct {
	dir        string
	connection uint32
}

// Unmount unmounts it, and never its guard or a successor.
func (g guardedMount) Unmount() error {
	if top, err := connectionOf(g.dir); err != nil || top != g.connection {
		return nil // it is unmounted already
	}
	return os.NewSyscallError("umount", unix.Unmount(g.dir, unix.UMOUNT_NOFOLLOW))
}

// newFUSEServer mounts handler on o.Dir, and returns its server and what unmounts it.
func newFUSEServer(handler fuse.RawFileSystem, o Options, m *fuse.MountOptions) (*fuse.Server, unmounter, error) {
	if !o.Guarded {
		srv, err := fuse.NewServer(handler, o.Dir, m)
		return srv, srv, err
	}
	device, err := mountOnTop(o.Dir, m)
	if err != nil {
		return nil, nil, err
	}
	own, err := connectionOf(o.Dir)
	if err != nil {
		unix.Close(device)
		return nil, nil, err
	}
	m.DirectMount, m.DirectMountStrict = false, false
	srv, err := fuse.NewServer(handler, fmt.Sprint("/dev/fd/", device), m) // go-fuse's name for a descriptor
	return srv, guardedMount{o.Dir, own}, err
}
