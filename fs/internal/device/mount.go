package device

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Mount mounts a new connection on dir, and returns its device. As root it sends no request to a mount
// that is there already, so that one may be dead.
func Mount(dir string, m *fuse.MountOptions) (fd int, err error) {
	options := append(slices.Clone(m.Options), fmt.Sprint("max_read=", m.MaxWrite))
	if m.AllowOther {
		options = append(options, "allow_other")
	}
	if m.DirectMount {
		if fd, err = mountDirectly(dir, m, options); err == nil || m.DirectMountStrict {
			return fd, err
		}
	}
	return mountWithHelper(dir, append(options, "fsname="+m.FsName, "subtype="+m.Name))
}

func mountDirectly(dir string, m *fuse.MountOptions, options []string) (int, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, &os.PathError{Op: "open", Path: "/dev/fuse", Err: err}
	}
	flags := cmp.Or(m.DirectMountFlags, unix.MS_NOSUID|unix.MS_NODEV)
	data := []string{fmt.Sprintf("fd=%d,rootmode=%o,user_id=%d,group_id=%d", fd, unix.S_IFDIR, os.Geteuid(), os.Getegid())}
	for _, option := range options {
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
		unix.Close(fd)
		return 0, &os.PathError{Op: "mount", Path: dir, Err: err}
	}
	return fd, nil
}

// mountWithHelper has fusermount mount, and send the device back.
func mountWithHelper(dir string, options []string) (int, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, os.NewSyscallError("socketpair", err)
	}
	defer unix.Close(pair[0])
	theirs := os.NewFile(uintptr(pair[1]), "socket")
	defer theirs.Close()
	cmd := helper("-o", strings.Join(options, ","), "--", dir)
	cmd.Env, cmd.Stdin, cmd.ExtraFiles = []string{"_FUSE_COMMFD=3"}, os.Stdin, []*os.File{theirs}
	if err := run(cmd); err != nil {
		return 0, err
	}
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(pair[0], make([]byte, 1), control, unix.MSG_CMSG_CLOEXEC|unix.MSG_DONTWAIT)
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) == 1 {
			return fds[0], nil
		}
	}
	return 0, errors.Join(errors.New("fusermount has not sent the device"), err)
}

// Unmount unmounts the topmost mount on dir.
func Unmount(dir string) error {
	if os.Geteuid() == 0 {
		if err := unix.Unmount(dir, 0); err != unix.EPERM {
			return os.NewSyscallError("umount", err)
		}
	}
	return run(helper("-u", "--", dir))
}

func helper(args ...string) *exec.Cmd {
	for _, name := range []string{"fusermount3", "/bin/fusermount3", "fusermount", "/bin/fusermount"} { // mount(8) sets no PATH
		if path, err := exec.LookPath(name); err == nil {
			return exec.Command(path, args...)
		}
	}
	return exec.Command("fusermount3", args...)
}

func run(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if err != nil && len(out) > 0 {
		return fmt.Errorf("%s", bytes.TrimSpace(out))
	}
	return err
}

// DisablePolling has the kernel learn that the mount on dir does not support poll(2). Go polls each
// file that it opens in a call that the scheduler cannot preempt, and would wait for its own handler.
func DisablePolling(dir string) error {
	fd, err := unix.Open(filepath.Join(dir, ".go-fuse-epoll-hack"), unix.O_RDONLY|unix.O_CLOEXEC, 0) // go-fuse serves it
	if err != nil {
		return os.NewSyscallError("open", err)
	}
	defer unix.Close(fd)
	_, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) // only the request matters
	return nil
}
