package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestFstab mounts by a line of /etc/fstab, as mount -a and systemd do at boot. The helper looks for the program in
// the system's own directories: in a mount namespace of its own the test puts it there.
func TestFstab(t *testing.T) {
	need.FUSE(t)
	need.Root(t)
	need.Command(t, "mount.fuse3", "unshare")
	n := startNode(t)
	cli(t, n, "mb", "box")
	dir := filepath.Join(t.TempDir(), "mnt")
	check(t, os.Mkdir(dir, 0o755))
	table := filepath.Join(t.TempDir(), "fstab")
	line := fmt.Sprintf("bucketdb:box %s fuse.bucketdb ro,endpoint=%s,endpoint=%s,allow_other,noauto,_netdev,nofail,log_file=%s 0 0\n", dir, n.URL(), n.URL(), table+".log")
	check(t, os.WriteFile(table, []byte(line), 0o600))
	sh(t, t.TempDir(), `unshare --mount sh -euc 'mount --bind "$1" /usr/local/sbin; mount --fstab "$2" "$3"
		# The source is that of the line: mount -a would not mount it again.
		grep -q "^bucketdb:box $3 fuse.bucketdb ro," /proc/self/mounts || { cat /proc/self/mounts; exit 1; }
		if touch "$3/f"; then echo "the option ro was lost"; exit 1; fi
		mount -o remount,rw "$3"; touch "$3/f"
		if mount -o remount,ro "$3" 9>"$3/f"; then echo "read-only beside a writer"; exit 1; fi
		mount --fstab "$2" -o remount "$3"
		grep -q "^bucketdb:box $3 fuse.bucketdb ro,nosuid,nodev," /proc/self/mounts || { cat /proc/self/mounts; exit 1; }
		umount "$3"' sh "$@"`, filepath.Dir(bin(t)), table, dir)
}

// Setuid programs and devices work where root has allowed that, and only there.
func TestSuidAndDevices(t *testing.T) {
	need.Root(t)
	need.Command(t, "setpriv", "perl")
	n, plain := mounted(t)
	sh(t, plain.Dir, `cp "$(command -v id)" id; chmod 4755 . id; mknod -m 666 zero c 1 5`)
	const try = `setpriv --reuid 65534 ./id -u; head -c 3 zero 2>/dev/null | wc -c || true`
	const neither = "65534\n0\n"
	for options, want := range map[string]string{"suid,dev": neither, "allow_suid": "0\n0\n", "allow_dev": "65534\n3\n", "nosuid,nodev,allow_suid,allow_dev": neither} {
		m := mount(t, n, "box", "-o", "ro,allow_other,"+options)
		if got := sh(t, m.Dir, try); got != want {
			t.Errorf("with %s the user and the bytes of a device are %q", options, got)
		}
		cli(t, n, "mount", m.Dir, "-o", "remount,nosuid,nodev")
		if got := sh(t, m.Dir, try); got != neither {
			t.Errorf("after %s and a remount without them: %q", options, got)
		}
	}
	// exec goes by the mode that the kernel has, and a write past its pages does not have it ask again.
	dir := mount(t, n, "box", "--allow-suid", "--direct-io", "--cache-ttl", "1h").Dir
	const write = `open F, "+<", "id" or die; syswrite F, "x"; exec "stat", "-c", "%a", "id"`
	if got := sh(t, dir, `setpriv --bounding-set -fsetid perl -e "$1"`, write); got != "755\n" {
		t.Errorf("after a write of who may not keep setuid the kernel has the mode %s", got)
	}
}

// A file handle leads to its file also where the kernel does not know that, as an NFS server needs it: here on another mount.
func TestFileHandles(t *testing.T) {
	need.Root(t)
	n, here := mounted(t)
	sh(t, here.Dir, `mkdir -p a/b; mkdir -m 700 empty; echo content >a/b/file; touch gone`)
	handles := map[string]unix.FileHandle{}
	for _, name := range []string{"a/b/file", "a/b", "gone"} {
		h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, filepath.Join(here.Dir, name), 0)
		check(t, err)
		handles[name] = h
	}
	sh(t, here.Dir, `rm gone; mv a c`)
	open := func(on *harness.Mount, name string, flags int) (path string, err error) {
		root, err := os.Open(on.Dir)
		check(t, err)
		defer root.Close()
		fd, err := unix.OpenByHandleAt(int(root.Fd()), handles[name], flags|unix.O_CLOEXEC)
		if err != nil {
			return "", err
		}
		defer unix.Close(fd)
		if flags == unix.O_WRONLY {
			_, err = unix.Write(fd, []byte("C"))
			check(t, err)
		}
		return os.Readlink(fmt.Sprint("/proc/self/fd/", fd))
	}
	there := mount(t, n, "box")
	_, err := open(there, "a/b/file", unix.O_WRONLY)
	check(t, err)
	if got := cli(t, n, "cat", "box/c/b/file"); got != "Content\n" {
		t.Errorf("the file has %q", got)
	}
	if path, err := open(there, "a/b", unix.O_RDONLY); err != nil || path != there.Dir+"/c/b" {
		t.Errorf("the directory is at %q: %v", path, err)
	}
	if _, err := open(there, "gone", unix.O_RDONLY); !errors.Is(err, unix.ESTALE) {
		t.Errorf("a file that is gone: %v", err)
	}
	below := mount(t, n, "box/empty")
	sh(t, "/", `stat "$1"`, below.Dir)
	if _, err := open(below, "a/b", unix.O_RDONLY); !errors.Is(err, unix.ESTALE) {
		t.Errorf("a directory beside the mounted one: %v", err)
	}
	if mode := sh(t, "/", `stat --cached=always -c %a "$1"`, below.Dir); mode != "700\n" {
		t.Errorf("the way up from there has given the mounted directory the mode %s", mode)
	}
}

// TestMountOfANormalUser goes through fusermount3. In a mount namespace of its own /dev/fuse is for everybody, as on most machines.
func TestMountOfANormalUser(t *testing.T) {
	need.FUSE(t)
	need.Root(t)
	need.Command(t, "unshare", "setpriv")
	n, m := mounted(t)
	check(t, os.Chmod(m.Dir, 0o777))
	const user = `mkdir mnt; ./bucketdb mount box mnt --endpoint "$1" --credentials-file key --background --log-file log
		trap "./bucketdb umount mnt" EXIT
		echo hello >mnt/f`
	sh(t, "/", `unshare --mount sh -euc 'mount -t tmpfs -o dev tmpfs /mnt; cd /mnt; cp "$1" bucketdb; mknod -m 666 fuse c 10 229; mount --bind fuse /dev/fuse
		install -o 65534 -m 600 "$4" key
		HOME=/mnt setpriv --reuid 65534 --regid 65534 --clear-groups sh -euc "$2" sh "$3"
		! grep " /mnt/mnt " /proc/self/mounts' sh "$@"`, bin(t), user, n.URL(), filepath.Join(n.Metadata(), "root.credentials"))
	if out := sh(t, m.Dir, `cat f; stat -c %u f`); out != "hello\n65534\n" {
		t.Errorf("the user's file: %q", out)
	}
}

// A capability that is given to a file between its writes and its close, as by cp -a, stays.
func TestCapabilityOfACopy(t *testing.T) {
	need.Root(t)
	_, m := mounted(t)
	f, err := os.Create(m.Dir + "/ping")
	check(t, err)
	_, err = f.WriteString("program")
	netRaw := append([]byte{1, 0, 0, 2, 0, 0x20}, make([]byte, 14)...)
	check(t, errors.Join(err, unix.Fsetxattr(int(f.Fd()), "security.capability", netRaw, 0), f.Close()))
	_, err = unix.Getxattr(f.Name(), "security.capability", make([]byte, 100))
	check(t, err)
}

// TestDeadMountIsReplaced: what a killed mount leaves behind does not keep the next one away.
func TestDeadMountIsReplaced(t *testing.T) {
	need.FUSE(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	m, err := harness.StartMount(t.Context(), n.Binary, n.URL(), "box", filepath.Join(t.TempDir(), "mnt"), "--cache-ttl", "1h")
	check(t, err)
	sh(t, m.Dir, `echo hello > f; stat . >/dev/null`)
	check(t, m.Kill())
	check(t, harness.Poll(t.Context(), settleTime, func() error { // else this test would show nothing
		if err := syscall.Statfs(m.Dir, &syscall.Statfs_t{}); !errors.Is(err, syscall.ENOTCONN) { // the kernel may know what stat tells
			return fmt.Errorf("the mount outlives its process: %v", err)
		}
		return nil
	}))
	cli(t, n, "mount", "box", m.Dir, "--background", "--log-file", filepath.Join(t.TempDir(), "log"))
	t.Cleanup(func() { _ = syscall.Unmount(m.Dir, syscall.MNT_DETACH) }) // where the test failed
	sh(t, "/", `[ "$(cat "$1/f")" = hello ]`, m.Dir)

	// What a newcomer does wrong is refused with what to do, or at least told.
	link := filepath.Join(t.TempDir(), "link")
	check(t, os.Symlink(m.Dir, link))
	file := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(file, nil, 0o600))
	refused := func(want string, args ...string) {
		t.Helper()
		if out, err := tryCLI(t, n, args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%q: %v, %s", args, err, out)
		}
	}
	refused("bucketdb umount "+m.Dir, "mount", m.Dir, "--background")
	refused("bucketdb umount "+link, "mount", link, "--background")
	refused("mkdir -p "+file+"-", "mount", file+"-")
	refused("is not a directory", "mount", file)
	refused("bucketdb mb nothing", "mount", "nothing", filepath.Dir(file))
	cli(t, n, "umount", m.Dir)
	refused("nothing is mounted there", "umount", m.Dir)
	log := filepath.Join(t.TempDir(), "log")
	out, err := tryCLI(t, n, "mount", filepath.Dir(file), "--background", "--log-file", log)
	check(t, err)
	wantWords(t, out, "is not empty", "bucketdb umount")
	cli(t, n, "umount", filepath.Dir(file))
}

// TestHardMount: with --hard a program waits for a node that is away longer than the client tries otherwise.
func TestHardMount(t *testing.T) {
	t.Parallel() // it waits most of the time
	need.FUSE(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	m := mount(t, n, "box", "--hard", "--cache-ttl", "0")
	check(t, os.WriteFile(m.Dir+"/f", []byte("there"), 0o600))
	check(t, n.Kill())
	read := make(chan error, 1)
	go func() {
		b, err := os.ReadFile(m.Dir + "/f")
		if err == nil && string(b) != "there" {
			err = fmt.Errorf("it holds %q", b)
		}
		read <- err
	}()
	select {
	case err := <-read:
		t.Errorf("it did not wait: %v", err)
	case <-time.After(12 * time.Second): // in which it must not end
	}
	check(t, n.Start(t.Context()))
	if !t.Failed() {
		check(t, <-read)
	}
}
