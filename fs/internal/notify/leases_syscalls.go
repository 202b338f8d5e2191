package notify

import (
	"context"
	"encoding/binary"
	"os"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// As in syscalls.go, only the thread makes the system calls in this file.

// fileHandle returns the handle of a FUSE inode: the halves of its node ID, and its generation.
func fileHandle(node uint64, generation uint32) unix.FileHandle {
	const ino64Gen = 0x81 // FILEID_INO64_GEN
	var words []byte
	for _, word := range []uint32{uint32(node >> 32), uint32(node), generation} {
		words = binary.NativeEndian.AppendUint32(words, word)
	}
	return unix.NewFileHandle(ino64Gen, words)
}

// probeLeases prepares the thread and the mount, and checks that it can open files by handle.
func (r *Replayer) probeLeases() error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil { // for a working directory of its own
		return os.NewSyscallError("unshare", err)
	}
	const rootNode = 1
	if err := r.openHandle(r.ctx, fileHandle(rootNode, 0), unix.O_PATH); err != nil || !r.ReadOnly {
		return err
	}
	root, err := r.open(r.ctx, nil, r.Root)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	return makeSuperblockWritable(root)
}

// breakLease breaks the leases on a file, without waiting for their holders.
func (r *Replayer) breakLease(ctx context.Context, ino object.InodeID) error {
	return r.thread.do(func() error {
		err := r.openHandle(ctx, fileHandle(uint64(ino), Generation), unix.O_WRONLY|unix.O_NONBLOCK)
		if err == unix.EWOULDBLOCK || err == unix.ECANCELED { // it had a lease, or else the mount has refused the OPEN
			return nil
		}
		return err
	})
}

// openHandle opens an inode that the kernel has, and closes it. The call takes no O_PATH descriptor, and
// any other would need an OPENDIR, so the thread names the mount by its working directory.
func (r *Replayer) openHandle(ctx context.Context, handle unix.FileHandle, flags int) error {
	root, err := r.open(ctx, nil, r.Root)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	if r.ReadOnly {
		if root, err = writableClone(root); err != nil {
			return err
		}
		defer unix.Close(root)
	}
	return r.perform(ctx, &call{op: Break}, func() error {
		if err := unix.Fchdir(root); err != nil {
			return os.NewSyscallError("fchdir", err)
		}
		defer unix.Chdir("/")
		fd, err := unix.OpenByHandleAt(unix.AT_FDCWD, handle, flags)
		if err == nil {
			unix.Close(fd)
		}
		return err
	})
}

// writableClone returns the root of a copy of a mount that lacks its read-only flag. The copy is in no
// namespace, and ends with the descriptor.
func writableClone(root int) (int, error) {
	clone, err := unix.OpenTree(root, "", unix.OPEN_TREE_CLONE|unix.AT_EMPTY_PATH)
	if err != nil {
		return -1, os.NewSyscallError("open_tree", err)
	}
	if err := unix.MountSetattr(clone, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}); err != nil {
		unix.Close(clone)
		return -1, os.NewSyscallError("mount_setattr, which needs Linux 5.12", err)
	}
	return clone, nil
}

// makeSuperblockWritable leaves only the flags of its mounts to keep a filesystem read-only.
func makeSuperblockWritable(root int) error {
	config, err := unix.Fspick(root, "", unix.FSPICK_EMPTY_PATH)
	if err != nil {
		return os.NewSyscallError("fspick", err)
	}
	defer unix.Close(config)
	if err = unix.FsconfigSetFlag(config, "rw"); err == nil {
		err = unix.FsconfigReconfigure(config)
	}
	return os.NewSyscallError("fsconfig", err)
}
