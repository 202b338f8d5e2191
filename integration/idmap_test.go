package integration

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// bindIDMapped binds a mount so that its stored IDs from 0 on appear from 100000 on. It returns the bind,
// and what a process needs to run in a user namespace with that map, as its root.
func bindIDMapped(t *testing.T, dir string) (bind string, pod *syscall.SysProcAttr) {
	t.Helper()
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: 100000, Size: 65536}}
	pod = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids,
		GidMappingsEnableSetgroups: true, Credential: &syscall.Credential{}}
	owner := exec.CommandContext(t.Context(), "sleep", "infinity")
	owner.SysProcAttr = pod
	if err := owner.Start(); err != nil {
		need.Skip(t, "no user namespace: %v", err)
	}
	t.Cleanup(func() { _ = owner.Wait() })
	ns, err := os.Open("/proc/" + strconv.Itoa(owner.Process.Pid) + "/ns/user")
	check(t, err)
	defer ns.Close()
	tree, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	check(t, err)
	defer unix.Close(tree)
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns.Fd())})
	if errors.Is(err, unix.EINVAL) && exec.Command("sh", "-c", `printf '6.12\n%s\n' "$(uname -r)" | sort -VC`).Run() != nil {
		need.Skip(t, "ID-mapped FUSE mounts need Linux 6.12")
	}
	check(t, err)
	bind, err = os.MkdirTemp("/tmp", "idmap") // every directory above it must be open to the pod
	check(t, err)
	check(t, unix.MoveMount(tree, "", unix.AT_FDCWD, bind, unix.MOVE_MOUNT_F_EMPTY_PATH))
	t.Cleanup(func() { _, _ = unix.Unmount(bind, unix.MNT_DETACH), os.Remove(bind) })
	return bind, pod
}

func TestIDMappedBindStoresThePodsIDs(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "setpriv")
	n := startNode(t)
	cli(t, n, "mb", "pod")
	dir := mount(t, n, "pod", "--allow-other").Dir
	bind, pod := bindIDMapped(t, dir)
	cmd := exec.CommandContext(t.Context(), "sh", "-euc", `
		echo a >file; mkdir dir; ln -s file link; echo b >given; chown 7:8 given; mkdir -m 777 open
		echo c >open/suid; chmod 4777 open/suid
		setpriv --reuid 7 --regid 8 --clear-groups sh -euc 'echo d >>given; echo e >open/user; fallocate -l 9000 open/suid; ! (echo f >>file) 2>/dev/null'
		stat -c '%n %u:%g' file given open/user`)
	cmd.Dir, cmd.SysProcAttr = bind, pod
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "file 0:0\ngiven 7:8\nopen/user 7:8\n" {
		t.Fatalf("in the pod: %v\n%s", err, out)
	}
	const stored = "file 0:0\ndir 0:0\nlink 0:0\ngiven 7:8\nopen/user 7:8\n777\n"
	if got := sh(t, dir, "stat -c '%n %u:%g' file dir link given open/user; stat -c %a open/suid"); got != stored {
		t.Errorf("on the mount:\n%s\nwant\n%s", got, stored)
	}
	var st unix.Stat_t
	if check(t, unix.Stat(filepath.Join(bind, "given"), &st)); st.Uid != 100007 || st.Gid != 100008 {
		t.Errorf("on the host, the bind shows %d:%d", st.Uid, st.Gid)
	}
}
