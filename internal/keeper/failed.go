//go:build linux

package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrMountFailed says that a mount fails every call, because a crash has lost accepted changes.
var ErrMountFailed = errors.New("the mount has failed")

// FailureProbe is an extended attribute that only the files of a failed mount have. The kernel checks
// no permissions in its namespace, and so needs no attributes, which a failed mount would refuse.
const FailureProbe = "system.bucketdb.failed"

// HasFailed reports whether a path is the root of a failed mount, or of a bind mount of one. That
// mount first gets some seconds to end its work at the cluster.
func HasFailed(path string) bool {
	path, err := filepath.Abs(path) // "." would need the attributes
	if err == nil {
		_, err = unix.Getxattr(path, FailureProbe, nil)
	}
	return err == nil
}

// User is a process that uses a mount.
type User struct {
	PID     int
	Command string
}

// Users are sorted by their IDs.
type Users []User

// String lists the first of them, for a terminal.
func (users Users) String() string {
	const most = 20
	var names []string
	for _, u := range users[:min(len(users), most)] {
		names = append(names, fmt.Sprintf("%d %q", u.PID, u.Command))
	}
	if len(users) > most {
		names = append(names, fmt.Sprintf("and %d more", len(users)-most))
	}
	return strings.Join(names, ", ")
}

// UsersOf returns the other processes, as far as /proc shows them, that have a file of a path's
// filesystem open or mapped, or their working or root directory there. Unlike fuser(1) it sends no
// request, and so works on a mount that has failed or died.
func UsersOf(path string) (users Users) {
	mount, err := identify(unix.AT_FDCWD, path)
	if err != nil {
		return nil
	}
	self, _ := os.Readlink("/proc/self")
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		if name := filepath.Base(dir); name != self && usesDevice(dir, mount.Dev_major, mount.Dev_minor) {
			pid, _ := strconv.Atoi(name)
			command, _ := os.ReadFile(dir + "/comm") // it may have exited
			users = append(users, User{pid, strings.TrimSuffix(string(command), "\n")})
		}
	}
	slices.SortFunc(users, func(a, b User) int { return a.PID - b.PID })
	return users
}

// usesDevice inspects a process by its directory in /proc.
func usesDevice(process string, major, minor uint32) bool {
	links, _ := filepath.Glob(process + "/fd/*")
	for _, link := range append(links, process+"/cwd", process+"/root") {
		if st, err := identify(unix.AT_FDCWD, link); err == nil && st.Dev_major == major && st.Dev_minor == minor {
			return true
		}
	}
	const deviceAt = 3
	device := fmt.Sprintf("%02x:%02x", major, minor)
	mappings, _ := os.ReadFile(process + "/maps")
	for line := range strings.Lines(string(mappings)) {
		if fields := strings.Fields(line); len(fields) > deviceAt && fields[deviceAt] == device {
			return true
		}
	}
	return false
}
