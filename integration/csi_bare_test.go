package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
)

// neverBare runs f, and fails if a container that started meanwhile could have got anything but a
// FUSE mount, dead or alive, at one of the paths.
func (m *csiMachine) neverBare(f func(), paths ...string) {
	m.t.Helper()
	var done atomic.Bool
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer done.Store(true)
	for _, path := range paths {
		watchers.Go(func() {
			for !done.Load() {
				var st unix.Statfs_t
				if err := unix.Statfs(m.path(path), &st); err == unix.ENOENT || err == nil && st.Type != unix.FUSE_SUPER_MAGIC {
					m.t.Errorf("%s is the machine's own disk (%v)", path, err)
					return
				}
			}
		})
	}
	f()
}

// mountsOn counts the mounts on a path.
func (m *csiMachine) mountsOn(path string) int {
	table, err := os.ReadFile("/proc/self/mounts")
	check(m.t, err)
	return strings.Count(string(table), " "+m.path(path)+" ")
}

func (m *csiMachine) signalMount(pod string, signal syscall.Signal) {
	m.t.Helper()
	pid, _ := m.mountProcess(pod)
	check(m.t, syscall.Kill(pid, signal))
	m.awaitDead(pod)
}

func TestCSITargetIsNeverBare(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	// The kubelet does not unpublish after this, so it must leave no guard.
	wantStatus(t, m.publish(m.request("pvc-1", "a", "noexec", "memory=1M")), codes.InvalidArgument, "128MiB")
	if n := m.mountsOn("a"); n != 0 {
		t.Errorf("a failed first call has left %d mounts", n)
	}
	a := m.request("pvc-1", "a", "notify")
	check(t, m.publish(a))
	check(t, os.WriteFile(m.path("a/f"), []byte("text"), 0o644))
	for _, fault := range []func(){
		func() { m.signalMount("a", syscall.SIGKILL) },
		func() { check(t, unix.Unmount(m.path("a"), unix.MNT_DETACH)) },
		func() { m.mounter.kill(); m.awaitDead("a"); m.mounter.start() },
		func() { m.driver.kill(); m.signalMount("a", syscall.SIGKILL); m.driver.start(); m.connect() },
		func() { // the replacement fails too
			m.signalMount("a", syscall.SIGKILL)
			wantStatus(t, m.publish(m.request("pvc-1", "a", "writeback", "sync")), codes.Unavailable, "cannot be combined")
		},
	} {
		m.neverBare(func() {
			fault()
			check(t, m.publish(a))
		}, "a")
		m.wantFile("a/f", []byte("text"))
		if n := m.mountsOn("a"); n != 2 {
			t.Errorf("the target has %d mounts, instead of one and its guard", n)
		}
	}
	check(t, m.unpublish("pvc-1", "a"))

	// On SIGTERM a mount unmounts itself, which a watcher would keep it from.
	check(t, m.publish(m.request("pvc-1", "b")))
	if strings.Contains(m.driver.log(), "may be lost") {
		t.Error("the driver took the guard for a mount that had died")
	}
	m.signalMount("b", syscall.SIGTERM)
	check(t, m.unpublish("pvc-1", "b"))
}

func TestCSISubPathsAreNeverBare(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	const volume, binds = "pod/volumes/kubernetes.io~csi/pvc-1/mount", "pod/volume-subpaths/pvc-1/app/"
	check(t, os.MkdirAll(filepath.Dir(m.path(volume)), 0o755))
	check(t, m.publish(m.request("pvc-1", volume)))
	// As the kubelet binds them, which is about to bind the last. The spare is what a crash of the mounter leaves.
	sh(t, m.dir, `mkdir -p "$1"/{"a b/data",gone,link} "$2"/{0,2,3,4} "$2".spare/0; echo text >"$1/a b/data/f"; touch "$2"/1
mount --bind "$1/a b/data" "$2"/0; mount --bind "$1/a b/data/f" "$2"/1; mount --bind "$1"/gone "$2"/2; mount --bind "$1"/link "$2"/3
mount --bind "$1/a b" "$2".spare/0; rmdir "$1"/{gone,link}; ln -s "a b" "$1"/link`, m.path(volume), m.path(binds))
	for range 2 {
		m.neverBare(func() {
			m.signalMount(volume, syscall.SIGKILL)
			check(t, m.publish(m.request("pvc-1", volume)))
		}, binds+"0", binds+"1")
		m.wantFile(binds+"0/f", []byte("text\n"))
		m.wantFile(binds+"1", []byte("text\n"))
		for _, missing := range []string{"2", "3", "4"} {
			if err := os.WriteFile(m.path(binds+missing+"/f"), nil, 0o644); !errors.Is(err, syscall.EROFS) {
				t.Errorf("a write to a subPath that is gone: %v", err)
			}
		}
	}
	sh(t, m.dir, `for bind in "$1"/*; do umount -l "$bind"; rm -d "$bind"; done; rmdir "$1" "$(dirname "$1")"`, m.path(binds))
	check(t, m.unpublish("pvc-1", volume))
}

// The driver and the mounter are replaced separately, and a rollback returns only the driver.
func TestCSIVolumesPassBetweenReleases(t *testing.T) {
	earlier := previousBinary(t)
	m := newCSIMachine(t)
	m.binary = earlier
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	for _, pod := range []string{"a", "b", "c"} {
		check(t, m.publish(m.request("pvc-1", pod)))
	}
	check(t, os.WriteFile(m.path("a/f"), []byte("text"), 0o644))

	m.driver.replace(bin(t))
	m.connect()
	check(t, m.publish(m.request("pvc-1", "a")))
	check(t, m.unpublish("pvc-1", "c"))
	m.neverBare(func() {
		m.mounter.replace(bin(t))
		for _, pod := range []string{"a", "b"} {
			m.awaitDead(pod)
			check(t, m.publish(m.request("pvc-1", pod)))
			m.wantFile(pod+"/f", []byte("text"))
		}
	}, "a", "b")
	check(t, m.unpublish("pvc-1", "a"))

	m.driver.replace(earlier)
	m.connect()
	check(t, m.unpublish("pvc-1", "b")) // the kubelet's retry removes the guard
}
