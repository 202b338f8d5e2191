package fs_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// netRaw is the attribute of cap_net_raw=ep.
var netRaw = append([]byte{1, 0, 0, 2, 0, 0x20, 0, 0}, make([]byte, 12)...)

// privileges returns a file's mode, and whether it has the capabilities netRaw.
func privileges(t *testing.T, path string) (mode uint32, capable bool) {
	t.Helper()
	var st unix.Stat_t
	ok(t, unix.Stat(path, &st))
	value := make([]byte, 64)
	size, err := unix.Getxattr(path, object.XattrCapability, value)
	if errors.Is(err, unix.ENODATA) {
		return st.Mode & 0o7777, false
	}
	ok(t, err)
	return st.Mode & 0o7777, bytes.Equal(value[:size], netRaw)
}

// The calls are those of a copy-up, but come from a program.
func TestChownClearsPrivilegesThatWereJustSet(t *testing.T) {
	need.Root(t)
	dir, _, _ := mount(t, nil)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	f := openFile(t, dir+"/f")
	ok(t, errors.Join(unix.Fsetxattr(int(f.Fd()), object.XattrCapability, netRaw, 0), unix.Fchmod(int(f.Fd()), 0o6755), f.Chown(0, 0)))
	if mode, capable := privileges(t, f.Name()); mode != 0o755 || capable {
		t.Errorf("the mode is %o; it has capabilities: %v", mode, capable)
	}
}

// sharedMount is a mount that other users can reach.
func sharedMount(t *testing.T, also ...func(*fs.Options)) (string, nodeClient) {
	need.Root(t)
	dir, cluster, _ := mount(t, func(o *fs.Options) {
		o.AllowOther = true
		for _, set := range also {
			set(o)
		}
	})
	ok(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o777)))
	return dir, cluster
}

// asNobody runs a command as an unprivileged user.
func asNobody(name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	return child.Output(cmd)
}

func TestOnlyAWriteOfAnotherUserClearsSetuid(t *testing.T) {
	dir, _ := sharedMount(t)
	path := dir + "/f"
	f := openFile(t, path)
	ok(t, unix.Fchmod(int(f.Fd()), 0o4777))
	_, _ = asNobody("chown", ":", path) // Linux refuses it
	if mode, _ := privileges(t, path); mode != 0o4777 {
		t.Fatalf("after another user's chown the mode is %o", mode)
	}
	for _, redirection := range []string{">>", "1<>", ">"} {
		ok(t, unix.Fchmod(int(f.Fd()), 0o4777))
		if out, err := asNobody("sh", "-c", "echo x "+redirection+path); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if mode, _ := privileges(t, path); mode != 0o777 {
			t.Errorf("after another user's %s the mode is %o", redirection, mode)
		}
	}
}

// The kernel would go on running the file with the mode that it has cached.
func TestKernelSeesSetuidClearedByAllocationsAndCopies(t *testing.T) {
	need.Command(t, "fallocate")
	dir, _ := sharedMount(t)
	source, path := dir+"/source", dir+"/f"
	ok(t, os.WriteFile(source, []byte("content"), 0o644))
	f := openFile(t, path)
	for _, command := range []string{"fallocate -l 9000 $1", "fallocate -p -l 100 $1", "cat $0 1<>$1"} { // cat uses copy_file_range
		ok(t, unix.Fchmod(int(f.Fd()), 0o4777))
		if out, err := asNobody("sh", "-c", command, source, path); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		var st unix.Statx_t // the mode alone, which the kernel takes from its cache
		if ok(t, unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MODE, &st)); st.Mode&0o7777 != 0o777 {
			t.Errorf("after %q the mode is %o", command, st.Mode&0o7777)
		}
	}
}
