//go:build linux

package csidriver

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/mount-utils"
)

// The kubelet publishes on POD/volumes/PLUGIN/NAME/mount, and binds each subPath of a container on
// POD/volume-subpaths/NAME/CONTAINER/INDEX.

// spareSuffix marks the directory in which a container's binds are prepared. No container's name has a dot.
const spareSuffix = ".spare"

// rebindSubPaths replaces the kubelet's binds of a volume's earlier, dead mount, on which it would
// fail for good. Unmounting one would leave a bare directory to a container that is starting, and the
// kernel refuses to mount on top of one whose name it has invalidated. So it prepares all binds of
// a container in a spare directory, and exchanges the two in one step. The next call, or the kubelet,
// removes a spare that a crash has left.
func rebindSubPaths(p publication) error {
	name := filepath.Dir(p.dir)
	parent := filepath.Join(name, "../../../volume-subpaths", filepath.Base(name))
	containers, err := os.ReadDir(parent)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, c := range containers {
		if dir := filepath.Join(parent, c.Name()); strings.HasSuffix(dir, spareSuffix) {
			err = errors.Join(err, removeBinds(dir))
		} else {
			err = errors.Join(err, rebindContainer(p.dir, dir))
		}
	}
	return err
}

func rebindContainer(volume, dir string) error {
	current, err := deviceOf(unix.AT_FDCWD, volume)
	if err != nil {
		return err
	}
	table, err := mount.ParseMountInfo("/proc/self/mountinfo")
	binds := slices.DeleteFunc(table, func(m mount.MountInfo) bool { return filepath.Dir(unescape(m.MountPoint)) != dir })
	if err != nil || !slices.ContainsFunc(binds, func(m mount.MountInfo) bool {
		return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) != current && isDead(unescape(m.MountPoint))
	}) {
		return err
	}
	spare := dir + spareSuffix
	if err := errors.Join(removeBinds(spare), os.Mkdir(spare, 0o750)); err != nil {
		return err
	}
	for _, m := range binds {
		if target := filepath.Join(spare, filepath.Base(m.MountPoint)); m.FsType == fsType {
			err = errors.Join(err, bindSubPath(volume, strings.TrimSuffix(unescape(m.Root), "//deleted"), target))
		} else {
			err = errors.Join(err, mountPlaceholder(target))
		}
	}
	if err = errors.Join(err, addPlaceholders(dir, spare)); err == nil {
		err = os.NewSyscallError("renameat2", unix.Renameat2(unix.AT_FDCWD, spare, unix.AT_FDCWD, dir, unix.RENAME_EXCHANGE))
	}
	return errors.Join(err, removeBinds(spare))
}

// addPlaceholders gives a spare the entries that it lacks, which the kubelet was binding. The container's
// runtime would create a missing one on the machine's disk.
func addPlaceholders(dir, spare string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		target := filepath.Join(spare, e.Name())
		if _, missing := os.Lstat(target); errors.Is(missing, fs.ErrNotExist) {
			err = errors.Join(err, mountPlaceholder(target))
		}
	}
	return err
}

// bindSubPath creates target, and binds a file or directory of the volume on it. Pods control the
// volume's content, so it follows no link.
func bindSubPath(volume, subPath, target string) error {
	root, err := os.OpenFile(volume, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	source, err := unix.Openat2(int(root.Fd()), "."+subPath, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS})
	if err == unix.ENOENT || err == unix.ENOTDIR || err == unix.ELOOP {
		return mountPlaceholder(target)
	} else if err != nil {
		return &os.PathError{Op: "open", Path: volume + subPath, Err: err}
	}
	defer unix.Close(source)
	path := fmt.Sprint("/proc/self/fd/", source)
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		err = os.Mkdir(target, 0o750)
	} else {
		err = os.WriteFile(target, nil, 0o640)
	}
	return errors.Join(err, os.NewSyscallError("mount", unix.Mount(path, target, "", unix.MS_BIND, "")))
}

// mountPlaceholder stands in for a subPath that is gone, with an empty, read-only directory. The kubelet
// replaces that, because it is not the subPath.
func mountPlaceholder(target string) error {
	return errors.Join(os.Mkdir(target, 0o750), os.NewSyscallError("mount", unix.Mount("missing-subpath", target, "tmpfs", unix.MS_RDONLY, "")))
}

// removeBinds unmounts the entries of a directory, and removes them and it. It never descends into one.
func removeBinds(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		for unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) == nil { // if one stays, Remove says so
		}
		err = errors.Join(err, os.Remove(path))
	}
	return errors.Join(err, os.Remove(dir))
}
