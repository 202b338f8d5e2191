package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The tests of this file use a mount as the kernel's NFS server does, without one.

// recipe returns a block of docs/use/nfs-smb.md.
func recipe(t *testing.T, info string) string {
	t.Helper()
	root, err := harness.Root()
	check(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs/use/nfs-smb.md"))
	check(t, err)
	blocks := fences(string(page))
	i := slices.IndexFunc(blocks, func(b fence) bool { return b.info == info })
	if i < 0 {
		t.Fatalf("docs/use/nfs-smb.md has no block %q", info)
	}
	return blocks[i].text
}

// gatewayOptions returns the flag with the options of that page's mount, but for its endpoint.
func gatewayOptions(t *testing.T) string {
	options := strings.Split(strings.Fields(recipe(t, "fstab gateway"))[3], ",")
	return "--options=" + strings.Join(slices.DeleteFunc(options, func(o string) bool { return strings.HasPrefix(o, "endpoint=") }), ",")
}

// mountToKill is mountBy for a mount on dir that the test may kill.
func mountToKill(t *testing.T, start func(context.Context, string, string, string, string, ...string) (*harness.Mount, error),
	n *harness.Node, target, dir string, args ...string) *harness.Mount {
	t.Helper()
	need.FUSE(t)
	m, err := start(t.Context(), n.Binary, n.URL(), target, dir, args...)
	check(t, err)
	t.Cleanup(func() {
		if _ = m.Detach(); t.Failed() {
			t.Logf("the mount's log:\n%s", m.Log(16<<10))
		}
	})
	return m
}

func handleOf(t *testing.T, m *harness.Mount, name string) unix.FileHandle {
	t.Helper()
	h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, filepath.Join(m.Dir, name), 0)
	check(t, err)
	return h
}

// openHandle opens a file by its handle. The test's end closes it, if nothing else has.
func openHandle(t *testing.T, m *harness.Mount, h unix.FileHandle, flags int) (*os.File, error) {
	t.Helper()
	root, err := os.Open(m.Dir)
	check(t, err)
	defer root.Close()
	fd, err := unix.OpenByHandleAt(int(root.Fd()), h, flags|unix.O_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "handle")
	t.Cleanup(func() { f.Close() })
	return f, nil
}

// readHandle returns a file's content, or the error of its open.
func readHandle(t *testing.T, m *harness.Mount, h unix.FileHandle) string {
	t.Helper()
	f, err := openHandle(t, m, h, unix.O_RDONLY)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	check(t, err)
	return string(data)
}

func TestWriteByHandleSkipsNoVersion(t *testing.T) {
	need.Root(t)
	n := startWithAuth(t)
	for i, flags := range [][]string{{gatewayOptions(t)}, nil} {
		bucket := fmt.Sprint("box", i)
		as := deployBucket(t, n, harness.Tenancy(), bucket)
		other := mount(t, n, bucket, as, "--versions")
		sh(t, other.Dir, `mkdir a b; printf 0 >a/file`)
		h, gateway := handleOf(t, other, "a/file"), mount(t, n, bucket, append(flags, as)...)
		change := func(how func(path string) error) {
			t.Helper()
			f, err := openHandle(t, gateway, h, unix.O_PATH)
			check(t, err)
			check(t, errors.Join(how(fmt.Sprint("/proc/self/fd/", f.Fd())), f.Close()))
		}
		write := func(data string) {
			t.Helper()
			change(func(path string) error { return os.WriteFile(path, []byte(data), 0) })
		}
		write("1") // the gateway has never seen the file
		write("2")
		_, err := openHandle(t, gateway, h, unix.O_PATH) // so that the gateway keeps the name that is outdated next
		check(t, err)
		sh(t, other.Dir, `mv a/file b/moved`)
		write("3")
		write("45")
		want := "012 23"
		if flags != nil { // only an NFS server truncates a file that it has neither opened nor looked up
			sh(t, other.Dir, `mv b/moved b/next`)
			for size := range int64(2) {
				change(func(path string) error { return os.Truncate(path, 1-size) })
			}
			if got := sh(t, other.Dir, `cat b/.versions/next/*`); got != "454" {
				t.Errorf("two truncations have left the versions %q", got)
			}
			want += "45"
		}
		if got := sh(t, other.Dir, `cat a/.versions/file/*; printf ' '; cat b/.versions/moved/*`); got != want {
			t.Errorf("with the flags %q the versions are %q, want %q", flags, got, want)
		}
	}
}

func TestHandlesReachOnlyTheirOwnFile(t *testing.T) {
	need.Root(t)
	n := startWithAuth(t)
	tenant := deployBucket(t, n, harness.Tenancy(), "box")
	admin := deployBucket(t, n, harness.Bucket{}, "other")
	all := mount(t, n, "", admin, "--versions")
	sh(t, all.Dir, `mkdir box/in; for f in box/in/file box/top box/removed other/file; do printf $f >$f; done`)
	cli(t, n, "snapshot", "create", "box", "first")
	handles := map[string]unix.FileHandle{}
	for _, name := range []string{"box/in/file", "box/top", "box/removed", "other/file", "box/.snapshots/first/top"} {
		handles[name] = handleOf(t, all, name)
	}
	version := strings.TrimSpace(sh(t, all.Dir, `rm box/removed; echo box/.versions/removed/*`))
	handles[version] = handleOf(t, all, version)
	for _, c := range []struct {
		target, as string
		reaches    []string
	}{
		{"", admin, []string{"box/in/file", "box/top", "other/file"}},
		{"", tenant, []string{"box/in/file", "box/top"}},
		{"box", admin, []string{"box/in/file", "box/top"}},
		{"box/in", tenant, []string{"box/in/file"}},
		{"box/.snapshots/first", admin, nil},
	} {
		m := mount(t, n, c.target, c.as, "--export", "--versions")
		if c.target == "" { // other files get the node IDs of the old handles
			sh(t, m.Dir, `cat box/.snapshots/first/removed box/.versions/removed/*`)
		}
		for name, h := range handles {
			want := unix.ESTALE.Error()
			if slices.Contains(c.reaches, name) {
				want = name
			}
			if got := readHandle(t, m, h); got != want {
				t.Errorf("the handle of %s on a mount of %q gives %q, want %q", name, c.target, got, want)
			}
		}
	}
}

// A search would read the whole tree for each handle.
func TestHandleIsLocatedWithoutASearch(t *testing.T) {
	need.Root(t)
	n, m := mounted(t)
	sh(t, m.Dir, `mkdir -p in/{1..30}; for d in in/*; do printf $d >$d/file; done; printf out >out`)
	_, err := client(t, n, api.ClientOptions{}).Put(t.Context(), "box", "in/1", strings.NewReader("alias"), api.PutOptions{}) // beside a directory
	check(t, err)
	alias := strings.TrimSpace(sh(t, m.Dir, `echo in/1~*`))
	gateway := mount(t, n, "box/in", "--export", "--no-delegations")
	for name, want := range map[string]string{"in/15/file": "in/15", alias: "alias", "out": unix.ESTALE.Error()} {
		h := handleOf(t, m, name)
		sent := requestsOf(t, n, func() {
			if got := readHandle(t, gateway, h); got != want {
				t.Errorf("the handle of %s gives %q, want %q", name, got, want)
			}
		})
		if sent["GET /fs/inodes/:inode/names"] != 1 || sent["GET /fs/dirs/:inode/entries"] != 0 {
			t.Errorf("the handle of %s took the requests %v", name, sent)
		}
	}
}

// A mount in a PID namespace of its own cannot tell this test from an NFS server.
func TestExportCommitsEachChangeOfAServer(t *testing.T) {
	need.Root(t)
	n, _ := mounted(t)
	gateway := mountToKill(t, harness.StartMountApart, n, "box", filepath.Join(t.TempDir(), "mnt"), gatewayOptions(t))
	changes := map[string]func(fd int) error{
		"write":     func(fd int) error { _, err := unix.Pwrite(fd, []byte("12345678"), 0); return err },
		"truncate":  func(fd int) error { return unix.Ftruncate(fd, 8) },
		"fallocate": func(fd int) error { return unix.Fallocate(fd, 0, 0, 8) },
	}
	for name, change := range changes {
		fd, err := unix.Open(filepath.Join(gateway.Dir, name), unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o644)
		check(t, err)
		defer unix.Close(fd)
		check(t, errors.Join(change(fd), unix.Fchmod(fd, 0o600)))
	}
	check(t, gateway.Kill())
	for name := range changes {
		file, err := client(t, n, api.ClientOptions{}).Resolve(t.Context(), "box", name)
		if check(t, err); file.Size != 8 || file.Mode != 0o600 {
			t.Errorf("after a %s and a chmod, the file has %d bytes and the mode %o", name, file.Size, file.Mode)
		}
	}
}
