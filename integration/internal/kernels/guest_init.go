package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// Paths in a guest.
const (
	planFile      = "/plan.json"
	guestSource   = "/host/source"
	guestPrograms = "/host/programs"
	guestLogs     = "/host/logs"
)

// initGuest is a guest's first process. It sets the machine up, reaps orphans while the runner
// works, and powers off. If it returns, the kernel panics and qemu exits.
func initGuest() error {
	runtime.LockOSThread() // a child inherits the timer slack of its thread
	p, err := readPlan()
	if err != nil {
		return err
	}
	if err := setUpGuest(p); err != nil {
		return err
	}
	runner := exec.Command("/init", roleRunner)
	runner.Stdout, runner.Stderr = os.Stdout, os.Stderr
	if err := runner.Start(); err != nil {
		return err
	}
	for {
		pid, err := unix.Wait4(-1, nil, 0, nil)
		if pid == runner.Process.Pid {
			return unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
		}
		if err != nil && err != unix.EINTR {
			return err
		}
	}
}

func setUpGuest(p plan) error {
	unix.Umask(0o022)
	for _, name := range p.Modules {
		image, err := os.ReadFile("/modules/" + name)
		if err == nil {
			err = unix.InitModule(image, "")
		}
		if err != nil {
			return fmt.Errorf("load %s: %w", name, err)
		}
	}
	const share = "trans=virtio,version=9p2000.L,msize=512000"
	const unchanging = share + ",cache=loose"
	for _, m := range []struct{ source, dir, kind, options string }{
		{"proc", "/proc", "proc", ""},
		{"sys", "/sys", "sysfs", ""},
		{"cgroup", "/sys/fs/cgroup", "cgroup2", ""},
		{"fusectl", "/sys/fs/fuse/connections", "fusectl", ""},
		{"dev", "/dev", "devtmpfs", ""},
		{"devpts", "/dev/pts", "devpts", ""},
		{"shm", "/dev/shm", "tmpfs", "size=8G"}, // need.MemoryDir asks for much more than the tests use
		{"run", "/run", "tmpfs", "mode=755"},
		{"/dev/vda", "/tmp", "ext4", ""},
		{"usr", "/host/usr", "9p", unchanging},
		{"kernel", "/host/kernel", "9p", unchanging},
		{"packages", "/host/packages", "9p", unchanging},
		{"source", guestSource, "9p", unchanging},
		{"programs", guestPrograms, "9p", unchanging},
		{"logs", guestLogs, "9p", share},
		{"usr", "/usr", "overlay", "lowerdir=/host/kernel:/host/packages:/host/usr"},
	} {
		if err := errors.Join(os.MkdirAll(m.dir, 0o755), unix.Mount(m.source, m.dir, m.kind, 0, m.options)); err != nil {
			return fmt.Errorf("mount %s: %w", m.dir, err)
		}
	}
	err := errors.Join(unix.Chmod("/tmp", 0o1777), unix.Chmod("/dev/fuse", 0o666), unix.Sethostname([]byte("guest")))
	// As in scripts/test.sh: the short sleeps of Go's runtime are dear, all the more when emulated.
	err = errors.Join(err, unix.Prctl(unix.PR_SET_TIMERSLACK, 1e6, 0, 0, 0))
	for link, target := range map[string]string{
		"/dev/fd": "/proc/self/fd", "/dev/stdin": "fd/0", "/dev/stdout": "fd/1", "/dev/stderr": "fd/2",
		"/etc/mtab": "/proc/self/mounts", "/var/run": "/run", "/var/tmp": "/tmp",
	} {
		err = errors.Join(err, os.Symlink(target, link))
	}
	for name, value := range map[string]string{
		"PATH": guestPrograms + ":/usr/sbin:/usr/bin", "HOME": "/root", "AWS_EC2_METADATA_DISABLED": "true",
		"BUCKETDB_REQUIRE_ALL": "1", "BUCKETDB_TEST_BINARY": guestPrograms + "/bucketdb", "BUCKETDB_TEST_KERNEL": p.Kernel,
		"BUCKETDB_TEST_LOGS": guestLogs,
		// With one, a test that starts a program while it has a file of its own mount open blocks for good.
		"GOMAXPROCS": "4",
	} {
		err = errors.Join(err, os.Setenv(name, value))
	}
	const network = "ip link set lo up && ip address add 10.0.2.15/24 dev eth0 && ip link set eth0 up"
	return errors.Join(err, run(context.Background(), "sh", "-c", network))
}
