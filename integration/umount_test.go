package integration

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// writeToClosedMapping changes a file through a mapping after closing it, so that no call can report
// a failure. Another process does that, because the mount may depend on a proxy in this one: a page
// fault holds up the garbage collector, which has stopped the proxy that the fault waits for.
func writeToClosedMapping(t *testing.T, path string) {
	t.Helper()
	need.Command(t, "python3")
	sh(t, "/", `python3 -S -c 'import ctypes, os, sys
libc = ctypes.CDLL(None); libc.mmap.restype = ctypes.c_void_p
fd = os.open(sys.argv[1], os.O_RDWR)
p = libc.mmap(None, ctypes.c_size_t(4096), 3, 1, fd, ctypes.c_long(0))
os.close(fd); ctypes.memmove(p, b"new", 3)' "$1"`, path)
}

// refuseAsNode responds with the cluster's verdict. A proxy's own 403 would be an outage.
func refuseAsNode(w http.ResponseWriter) {
	w.Header().Set(api.HeaderError, object.KindPermission.String())
	w.WriteHeader(http.StatusForbidden)
}

// What a program wrote to a mapping after closing the file cannot be stored. It got no error, so
// unmounting has to report that.
func TestUnmountFailsWhenDataIsLost(t *testing.T) {
	need.Root(t)
	need.FUSE(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	sh(t, t.TempDir(), `echo old | "$1" cp - bd://box/f --endpoint "$2"`, bin(t), n.URL())
	pass := &httputil.ReverseProxy{Rewrite: inspectedTo(n.API)}
	readOnly := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/content") {
			refuseAsNode(w)
			return
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(readOnly.Close)
	helper := filepath.Join(t.TempDir(), "umount.fuse.bucketdb")
	check(t, os.Symlink(bin(t), helper))
	command := func(line ...string) func(*harness.Mount) error {
		return func(m *harness.Mount) error { return exec.Command(line[0], append(line[1:], m.Dir)...).Run() }
	}
	for name, tc := range map[string]struct {
		unmount      func(*harness.Mount) error
		staysMounted bool
	}{
		"umount":              {command(bin(t), "umount"), true},
		"umount --lazy":       {command(bin(t), "umount", "--lazy"), false},
		"helper of umount(8)": {command(helper), true},
		"SIGTERM":             {(*harness.Mount).Unmount, false},
	} {
		m, err := harness.StartMount(t.Context(), n.Binary, readOnly.URL, "box", filepath.Join(t.TempDir(), "mnt"))
		check(t, err)
		t.Cleanup(func() { _ = m.Detach() })
		writeToClosedMapping(t, m.Dir+"/f")
		// The kernel releases the file after the program has ended, and only then are its changes given up.
		eventually(t, "the mount to give up the changes", func() bool { return strings.Contains(m.Log(64<<10), "changes to a closed file were lost") })
		if err := tc.unmount(m); err == nil || harness.Mounted(m.Dir) != tc.staysMounted {
			t.Errorf("%s: %v; mounted: %t\n%s", name, err, harness.Mounted(m.Dir), m.Log(4<<10))
		}
		if tc.staysMounted {
			check(t, tc.unmount(m)) // the first attempt has cleared the report
		}
	}
}

func TestUnmountOfAStoppedMountReturns(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	helper := filepath.Join(t.TempDir(), "umount.fuse.bucketdb")
	check(t, os.Symlink(bin(t), helper))
	stopped := func() *harness.Mount {
		m, err := harness.StartMount(t.Context(), n.Binary, n.URL(), "box", filepath.Join(t.TempDir(), "mnt"))
		check(t, err)
		t.Cleanup(func() { _, _ = m.Resume(), m.Detach() })
		check(t, m.Pause())
		return m
	}

	m := stopped()
	out, err := exec.Command(bin(t), "umount", "--lazy", "--wait", "100ms", m.Dir).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "did not finish") || harness.Mounted(m.Dir) {
		t.Errorf("--lazy: %v; mounted: %t\n%s", err, harness.Mounted(m.Dir), out)
	}

	m = stopped()
	check(t, m.Kill())
	out, err = exec.Command(bin(t), "umount", m.Dir).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "had died") || harness.Mounted(m.Dir) {
		t.Errorf("a dead mount: %v; mounted: %t\n%s", err, harness.Mounted(m.Dir), out)
	}

	m = stopped()
	held, err := unix.Open(m.Dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(held)
	if out, err := exec.Command(helper, m.Dir, "-l", "-f").CombinedOutput(); err != nil || harness.Mounted(m.Dir) {
		t.Fatalf("-l -f: %v; mounted: %t\n%s", err, harness.Mounted(m.Dir), out)
	}
	if err := syscall.Fstatfs(held, new(syscall.Statfs_t)); !errors.Is(err, syscall.ENOTCONN) {
		t.Errorf("a program that still uses the mount gets %v, want ENOTCONN", err)
	}
}

// In a mount namespace of its own, /dev/fuse is open to everybody, as on most machines.
func TestRootWaitsForTheDataOfAnotherUsersMount(t *testing.T) {
	t.Parallel()
	need.FUSE(t)
	need.Root(t)
	need.Command(t, "unshare", "setpriv")
	n := startNode(t, "--allow-anonymous")
	cli(t, n, "mb", "box")
	check(t, os.Chmod(mount(t, n, "box").Dir, 0o777))
	const script = `mount -t tmpfs -o dev tmpfs /mnt; cd /mnt; cp "$1" bucketdb; mknod -m 666 fuse c 10 229; mount --bind fuse /dev/fuse
		user="env HOME=/mnt setpriv --reuid 65534 --regid 65534 --clear-groups"
		start() {
			$user ./bucketdb mount box m --endpoint "$1" --writeback >/dev/null 2>&1 &
			until $user mountpoint -q m; do kill -0 $!; sleep 0.05; done
		}
		$user mkdir m; start "$2"; $user sh -c 'echo queued >m/file'
		./bucketdb umount m; ./bucketdb cat box/file --endpoint "$2"
		wait; start "$2"; kill -KILL $!
		while $user stat -f m >/dev/null 2>&1; do sleep 0.05; done
		./bucketdb umount m 2>&1 || echo "exit code $?"; ! grep " /mnt/m " /proc/self/mounts`
	wantWords(t, sh(t, "/", `unshare --mount sh -euc "$2" sh "$1" "$3"`, bin(t), script, n.URL()), "queued", "had died", "exit code 1")
}

// Each attempt opens the root to flush the mount, which inotify shows.
func TestUnmountTriesABusyMountAgain(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.FUSE(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	m := mount(t, n, "box")
	held, err := unix.Open(m.Dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(held)
	watch, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	check(t, err)
	defer unix.Close(watch)
	_, err = unix.InotifyAddWatch(watch, m.Dir, unix.IN_OPEN|unix.IN_CLOSE) // equal events in a row would merge
	check(t, err)

	out, err := exec.Command(bin(t), "umount", m.Dir).CombinedOutput()
	if err == nil || strings.Count(string(out), "busy") != 1 || !harness.Mounted(m.Dir) {
		t.Fatalf("%v; mounted: %t\n%s", err, harness.Mounted(m.Dir), out)
	}
	size, err := unix.Read(watch, make([]byte, 4096))
	check(t, err)
	if attempts := size / (2 * unix.SizeofInotifyEvent); attempts < 2 {
		t.Errorf("umount gave up after %d attempts", attempts)
	}
}

// inspectedTo rewrites the requests of a proxy that must see them all. An upgraded connection would pass it by.
func inspectedTo(address string) func(*httputil.ProxyRequest) {
	return func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: address})
		r.Out.Header.Del("Upgrade")
	}
}
