package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Only the thread makes the system calls in this file. They use no os.File: its descriptors would
// belong to another table, and Go's poller can block on the mount.

// ownFDs shows the thread's descriptors.
const ownFDs = "/proc/thread-self/fd"

var errForeign = errors.New("the mount point leads to another filesystem, or the mount does not see this thread's ID")

// probe prepares the thread, and checks that it reaches the mount and is recognized there.
func (r *Replayer) probe() error {
	if err := leaveDescriptorTable(); err != nil {
		return err
	}
	root, err := unix.Openat2(unix.AT_FDCWD, r.Dir, &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY})
	if err != nil {
		return fmt.Errorf("openat2, which needs Linux 5.6: %w", err)
	}
	defer unix.Close(root)
	st, err := cachedStat(root)
	if err != nil {
		return os.NewSyscallError("statx", err)
	}
	r.device = unix.Mkdev(st.Dev_major, st.Dev_minor)
	return r.verify(r.ctx, root, r.Root)
}

func cachedStat(fd int) (st unix.Statx_t, err error) {
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st)
	return st, err
}

// perform makes a system call. The reason for which the mount declined it replaces its error.
func (r *Replayer) perform(ctx context.Context, k *call, syscall func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	k.ctx = ctx
	r.locked(func() { r.call = k })
	err := syscall()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.call = nil; err != nil {
		return cmp.Or(k.err, err)
	}
	if k.op != walk && k.op != Break {
		r.replayed.Inc()
	}
	return nil
}

// verify proves that a descriptor is an inode of this very mount.
func (r *Replayer) verify(ctx context.Context, fd int, ino object.InodeID) error {
	if st, err := cachedStat(fd); err != nil || unix.Mkdev(st.Dev_major, st.Dev_minor) != r.device {
		return cmp.Or(err, errForeign)
	}
	k := &call{op: prove, ino: ino}
	_ = r.perform(ctx, k, func() error { // it fails in any case
		return cmp.Or(unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, new(unix.Statx_t)), errForeign)
	})
	switch {
	case k.armed:
		return nil
	case ino == r.Root:
		return cmp.Or(ctx.Err(), errForeign)
	}
	return cmp.Or(ctx.Err(), errUnreachable)
}

// open returns a verified O_PATH descriptor of the inode at the end of a path.
func (r *Replayer) open(ctx context.Context, path []object.Spot, ino object.InodeID) (int, error) {
	fd, err := unix.Open(r.Dir, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return -1, err
	}
	for i, at := range path {
		next := ino
		if i+1 < len(path) {
			next = path[i+1].Dir
		}
		// Each step is verified, so that the thread takes only locks that it has excluded others from.
		dir := fd
		if err = r.verify(ctx, dir, at.Dir); err == nil {
			fd, err = r.step(ctx, dir, at.Name, next)
		}
		if unix.Close(dir); err != nil {
			return -1, err
		}
	}
	if err := r.verify(ctx, fd, ino); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// step opens one name with O_PATH, which should lead to ino.
func (r *Replayer) step(ctx context.Context, dir int, name string, ino object.InodeID) (fd int, err error) {
	err = r.perform(ctx, &call{op: walk, ino: ino}, func() error {
		fd, err = unix.Openat2(dir, name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_NOFOLLOW,
			Resolve: unix.RESOLVE_NO_XDEV | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_BENEATH})
		return err
	})
	if err == unix.ENOENT {
		err = errUnreachable
	}
	return fd, err
}

// withDirs calls f on the thread, with verified descriptors of directories. ino is another inode that
// f may lock.
func (r *Replayer) withDirs(ctx context.Context, dirs []object.InodeID, ino object.InodeID, fresh bool, f func(fds []int) error) (err error) {
	paths, locked := make([][]object.Spot, len(dirs)), append([]object.InodeID{ino}, dirs...)
	for i, dir := range dirs {
		if paths[i], err = r.pathOf(ctx, dir, fresh); err != nil {
			return err
		}
		for _, at := range paths[i] {
			locked = append(locked, at.Dir)
		}
	}
	defer r.Mount.Exclude(locked...)()
	return r.thread.do(func() (err error) {
		fds := make([]int, len(dirs))
		for i, dir := range dirs {
			if fds[i], err = r.open(ctx, paths[i], dir); err != nil {
				return err
			}
			defer unix.Close(fds[i])
		}
		return f(fds)
	})
}

// inDir makes a call that changes one name.
func (r *Replayer) inDir(ctx context.Context, k *call, fresh bool, syscall func(dir int, k *call) error) error {
	return r.withDirs(ctx, []object.InodeID{k.at.Dir}, k.ino, fresh, func(fds []int) error {
		return r.perform(ctx, k, func() error { return syscall(fds[0], k) })
	})
}

// makeName makes a regular file for any type but a directory, since events tell no others apart.
func makeName(dir int, k *call) error {
	if k.isDir {
		return unix.Mkdirat(dir, k.at.Name, 0)
	}
	return unix.Mknodat(dir, k.at.Name, unix.S_IFREG, 0)
}

func removeName(dir int, k *call) error {
	flags := 0
	if k.isDir {
		flags = unix.AT_REMOVEDIR
	}
	err := unix.Unlinkat(dir, k.at.Name, flags)
	if err == unix.ECANCELED || err == unix.EISDIR || err == unix.ENOTDIR {
		return errOutdated // the kernel has found the name again since it expired
	}
	return err
}

// between makes the call of a rename.
func (r *Replayer) between(ctx context.Context, k *call, fresh bool) error {
	return r.withDirs(ctx, []object.InodeID{k.from.Dir, k.at.Dir}, k.ino, fresh, func(fds []int) error {
		return r.perform(ctx, k, func() error { return unix.Renameat2(fds[0], k.from.Name, fds[1], k.at.Name, unix.RENAME_NOREPLACE) })
	})
}

// onFile makes the calls of Write or Touch on a name.
func (r *Replayer) onFile(ctx context.Context, k *call, fresh bool) error {
	return r.withDirs(ctx, []object.InodeID{k.at.Dir}, k.ino, fresh, func(fds []int) error {
		fd, err := r.step(ctx, fds[0], k.at.Name, k.ino)
		if err == nil {
			defer unix.Close(fd)
			err = r.verify(ctx, fd, k.ino)
		}
		switch {
		case errors.Is(err, errUnreachable):
			return errOutdated
		case err != nil:
			return err
		case k.op == Write && r.perform(ctx, k, func() error { return write(fd) }) == nil:
			return nil
		}
		// A file that is being executed, or that this user may not write, still gets IN_ATTRIB.
		return r.perform(ctx, &call{op: Touch, ino: k.ino}, func() error { return touch(fd) })
	})
}

// touchDir raises IN_ATTRIB on a directory.
func (r *Replayer) touchDir(ctx context.Context, dir object.InodeID) (err error) {
	for _, fresh := range []bool{false, true} {
		err = r.withDirs(ctx, []object.InodeID{dir}, dir, fresh, func(fds []int) error {
			return r.perform(ctx, &call{op: Touch, ino: dir}, func() error { return touch(fds[0]) })
		})
		if !errors.Is(err, errUnreachable) {
			break
		}
	}
	return err
}

// write raises IN_MODIFY and IN_CLOSE_WRITE on a regular file.
func write(path int) error {
	if st, err := cachedStat(path); err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return cmp.Or(err, error(unix.EINVAL)) // opening a device or a FIFO has effects
	}
	fd, err := unix.Open(procPath(path), unix.O_WRONLY|unix.O_NONBLOCK, 0) // not waiting for a lease
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, 1)
}

// touch raises IN_ATTRIB. The kernel lets root remove the first attribute, a user with write
// permission the second, and the owner the third.
func touch(path int) (err error) {
	for _, name := range []string{"trusted.bucketdb", "user.bucketdb", object.XattrACL} {
		if err = unix.Removexattr(procPath(path), name); err != unix.EPERM && err != unix.EACCES {
			break
		}
	}
	return err
}

// procPath returns a path to the very inode of a descriptor, even if that is a symbolic link.
func procPath(fd int) string { return ownFDs + "/" + strconv.Itoa(fd) }
