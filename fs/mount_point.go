package fs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// abortWedged aborts the connection of a BucketDB mount on dir whose process was killed but cannot
// exit. That happens if one of its threads is invalidating a page that is locked for an unanswered
// request: the wait is uninterruptible, and keeps /dev/fuse open. It sends that mount no request.
func abortWedged(dir string) error {
	top, _ := topMount(dir)
	if top.kind != "fuse."+fuseName {
		return nil
	}
	connection, err := connectionOf(dir)
	if err != nil || !procfs.ServedByKilled(connection, top.owner()) {
		return nil
	}
	if os.Geteuid() == 0 { // containers have no /sys/fs/fuse
		err = unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH)
	} else {
		err = abortAsOwner(connection)
	}
	if err != nil {
		return object.Errorf(object.KindBusy, "%s holds a mount whose process was killed but has not exited; as root, run: umount -f -l %s: %w", dir, dir, err)
	}
	return nil
}

func abortAsOwner(connection uint32) error {
	return os.WriteFile(fmt.Sprintf("/sys/fs/fuse/connections/%d/abort", connection), []byte("1"), 0)
}

// connectionOf returns the number of the FUSE connection that is mounted on dir, without a request.
func connectionOf(dir string) (uint32, error) {
	var st unix.Statx_t
	dir, err := filepath.Abs(dir) // "." would be the directory that the mount covers
	if err != nil {
		return 0, err
	}
	err = unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_DONT_SYNC, 0, &st)
	return st.Dev_minor, os.NewSyscallError("statx", err)
}

// isDisconnected reports whether a call has failed because its mount had died, or died meanwhile.
func isDisconnected(err error) bool {
	return errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)
}

// mountAdvice suggests a remedy for a mount that the system refused.
func mountAdvice(o Options) string {
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err == nil {
		device.Close()
	}
	switch {
	case errors.Is(err, os.ErrNotExist):
		return "there is no /dev/fuse; run 'modprobe fuse' as root, or start the container with --device /dev/fuse --cap-add SYS_ADMIN"
	case err != nil:
		return fmt.Sprintf("cannot open /dev/fuse (%v); as root, run: chmod 666 /dev/fuse", err)
	case os.Geteuid() == 0:
		return "root lacks permission to mount; start the container with --cap-add SYS_ADMIN --security-opt apparmor=unconfined"
	case unix.Access(o.Dir, unix.W_OK) != nil:
		return "you need write access to the mount point; choose one of your own directories"
	case o.AllowOther:
		return "--allow-other needs root, or the line user_allow_other in /etc/fuse.conf"
	}
	return "without fuse3 only root can mount; install it (apt-get install fuse3)"
}

// checkMountPoint validates the mount point. It removes a BucketDB mount whose process has died,
// or that has failed.
func checkMountPoint(ctx context.Context, o Options) error {
	if o.Guarded {
		return placeGuard(o)
	}
	if err := abortWedged(o.Dir); err != nil {
		return err
	}
	if top, _ := MountedAt(o.Dir); top == "fuse."+fuseName && keeper.HasFailed(o.Dir) {
		if err := removeFailed(ctx, o); err != nil {
			return err
		}
	}
	info, err := os.Stat(o.Dir)
	// stat may be served from the kernel's cache, so try statfs too.
	if isDisconnected(err) || isDisconnected(syscall.Statfs(o.Dir, &syscall.Statfs_t{})) {
		if users := keeper.UsersOf(o.Dir); len(users) > 0 {
			o.Logger.Warn("restart the processes that use the dead mount; its unflushed changes are lost", "processes", users.String())
		}
		if err := unmountDead(ctx, o.Dir); err != nil {
			return object.Errorf(object.KindBusy, "%s holds a mount whose process died; remove it with: umount -l %s: %w", o.Dir, o.Dir, err)
		}
		o.Logger.Warn("removed a mount whose process had died", "dir", o.Dir)
		info, err = os.Stat(o.Dir)
	}
	switch {
	case errors.Is(err, os.ErrNotExist):
		return object.Errorf(object.KindNotFound, "there is no directory %s; make it with: mkdir -p %s", o.Dir, o.Dir)
	case err == nil && !info.IsDir():
		return object.Errorf(object.KindNotDirectory, "mount point %s is not a directory", o.Dir)
	}
	// Another user's mount is visible only in the mount table.
	if top, tableErr := MountedAt(o.Dir); tableErr == nil && top == "fuse."+fuseName {
		return object.Errorf(object.KindExists, "something is mounted on %s already; unmount it first: bucketdb umount %s", o.Dir, o.Dir)
	}
	return err
}

// MountedAt returns the type of the topmost mount on dir, such as fuse.bucketdb, or "" if there is
// none. It sends no request to that filesystem, which may be hung or dead.
func MountedAt(dir string) (string, error) {
	top, err := topMount(dir)
	return top.kind, err
}

// MountedBy returns the user and the group that have made the topmost mount on dir, if it is a FUSE mount.
func MountedBy(dir string) (uid, gid uint32, ok bool) {
	top, _ := topMount(dir)
	uid, gid = top.owner(), top.id("group_id")
	return uid, gid, uid != unknownID && gid != unknownID
}

// mountEntry is a line of the mount table.
type mountEntry struct{ dir, kind, options string }

// owner returns the user who has made a FUSE mount, or unknownID.
func (m mountEntry) owner() uint32 { return m.id("user_id") }

// id returns the value of the option with the given name, or unknownID.
func (m mountEntry) id(name string) uint32 {
	for option := range strings.SplitSeq(m.options, ",") {
		var id uint32
		if _, err := fmt.Sscanf(option, name+"=%d", &id); err == nil {
			return id
		}
	}
	return unknownID
}

// topMount returns the topmost mount on dir, or the zero value.
func topMount(dir string) (mountEntry, error) {
	stack, err := mountsOn(dir)
	if len(stack) == 0 {
		return mountEntry{}, err
	}
	return stack[len(stack)-1], err
}

// mountsOn returns the mounts on dir, the topmost last.
func mountsOn(dir string) ([]mountEntry, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if target, err := os.Readlink(dir); err == nil {
		dir = filepath.Join(filepath.Dir(dir), target)
		if filepath.IsAbs(target) {
			dir = target
		}
	}
	// Dir itself may be a dead mount.
	if parent, err := filepath.EvalSymlinks(filepath.Dir(dir)); err == nil {
		dir = filepath.Join(parent, filepath.Base(dir))
	}
	table, err := mountTable()
	return slices.DeleteFunc(table, func(m mountEntry) bool { return m.dir != dir }), err
}

// mountTable returns all mounts, in the order in which they were made.
func mountTable() (table []mountEntry, _ error) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 3 {
			table = append(table, mountEntry{unescape(f[1]), f[2], f[3]})
		}
	}
	return table, err
}

// unmountDead unmounts a dead BucketDB mount.
func unmountDead(ctx context.Context, dir string) error {
	top, err := MountedAt(dir)
	if err != nil {
		return err
	}
	if top != "fuse."+fuseName {
		return fmt.Errorf("it has type %q and is not a BucketDB mount", top)
	}
	if os.Geteuid() == 0 {
		return os.NewSyscallError("umount", syscall.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW))
	}
	out, err := exec.CommandContext(ctx, "fusermount3", "-u", "-z", "--", dir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// unescape decodes the octal escapes of a path in a mount table (proc_pid_mounts(5)).
func unescape(s string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`, `\043`, "#").Replace(s)
}
