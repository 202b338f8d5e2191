package fs_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/fstest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLocksConformAcrossMounts(t *testing.T) {
	a, cluster, _ := mount(t, nil)
	b, _ := mountOn(t, cluster.Another(), nil)
	fstest.Locks(t, a, b)
}

func flockNow(f *os.File, how int) error {
	for {
		if err := unix.Flock(int(f.Fd()), how|unix.LOCK_NB); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

func openFile(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	ok(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// inode is that of an open file.
func inode(t *testing.T, f *os.File) object.InodeID {
	t.Helper()
	info, err := f.Stat()
	ok(t, err)
	return object.InodeID(info.Sys().(*syscall.Stat_t).Ino)
}

// Taking a lock reveals remote writes to an open, cached file, even without events.
func TestLockRevalidates(t *testing.T) {
	a, cluster, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	cluster.SetBefore(failing("events", object.KindUnavailable))
	cluster.BreakEvents()
	b, _ := mountOn(t, cluster.Another(), func(o *fs.Options) { o.CacheTTL = time.Hour })
	fa := openFile(t, filepath.Join(a, "f"))
	_, err := fa.WriteString("before")
	ok(t, err)
	ok(t, fa.Sync())
	fb := openFile(t, filepath.Join(b, "f"))
	read := func() string {
		buf := make([]byte, 20)
		n, _ := fb.ReadAt(buf, 0) // io.EOF
		return string(buf[:n])
	}
	if got := read(); got != "before" {
		t.Fatalf("%q", got)
	}
	ok(t, flockNow(fa, unix.LOCK_EX))
	_, err = fa.WriteAt([]byte("and after"), 0)
	ok(t, err)
	ok(t, flockNow(fa, unix.LOCK_UN)) // which sends it
	ok(t, flockNow(fb, unix.LOCK_SH))
	if got := read(); got != "and after" {
		t.Errorf("under the lock it reads %q", got)
	}
}

// readsEIO waits until a file cannot be read any more, from the kernel's pages neither.
func readsEIO(t *testing.T, f *os.File) {
	t.Helper()
	eventually(t, "EIO", func() bool {
		_, err := f.ReadAt(make([]byte, 1), 0)
		return errors.Is(err, syscall.EIO)
	})
}

// When a session ends, its lock holders get EIO and unsent changes are dropped. Other files keep
// working.
func TestEndedSessionFailsLockHolders(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.WritebackDelay = time.Hour })
	locked, data, free := openFile(t, filepath.Join(dir, "lock")), openFile(t, filepath.Join(dir, "data")), openFile(t, filepath.Join(dir, "free"))
	_, err := free.WriteString("free")
	ok(t, err)
	ok(t, free.Sync())
	_, err = locked.WriteString("locked")
	ok(t, err)
	ok(t, locked.Sync())
	ok(t, flockNow(locked, unix.LOCK_EX))
	_, err = data.WriteString("guarded by the lock")
	ok(t, err)
	cluster.EndSession(cluster.Session())
	// The mount learns of it, and has this lock under its next session.
	ok(t, flockNow(free, unix.LOCK_EX))
	readsEIO(t, locked)
	_, writes := locked.WriteString("x")
	_, goesOn := data.WriteString(", and what follows")
	for what, err := range map[string]error{
		"write behind lost data": goesOn, "truncate behind lost data": data.Truncate(100),
		"write": writes, "fsync": locked.Sync(),
		"truncate": locked.Truncate(0), "lock": flockNow(locked, unix.LOCK_SH), "unlock": flockNow(locked, unix.LOCK_UN),
		"fsync of what the lock guarded": data.Sync(), "close": locked.Close(),
	} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: %v, want EIO", what, err)
		}
	}
	wantReverted(t, data.Name())
	if got := cluster.Content(inode(t, data)); len(got) != 0 {
		t.Errorf("the cluster has %q, which another one's lock guards by now", got)
	}
	_, err = free.WriteString(" to go on")
	ok(t, err)
	ok(t, free.Sync())
	if got := string(cluster.Content(inode(t, free))); got != "free to go on" {
		t.Errorf("%q", got)
	}
	again := openFile(t, filepath.Join(dir, "lock"))
	ok(t, flockNow(again, unix.LOCK_EX))
}

// outlastLease refuses renewals from now on, and returns once the mount's lease is too old.
func outlastLease(t *testing.T, cluster nodeClient) {
	t.Helper()
	const attemptsPerLease = 30 // at most
	var refused atomic.Int64
	cluster.SetBefore(func(_ context.Context, op string) error {
		if op != "renew lease" {
			return nil
		}
		refused.Add(1)
		return &object.Error{Kind: object.KindUnavailable}
	})
	eventually(t, "renewals have failed for a whole lease", func() bool { return refused.Load() > attemptsPerLease })
}

// A mount that cannot renew its session drops the pages of its locked files. What a read then returns
// depends on the next renewal.
func TestUnsureMountAwaitsItsRenewal(t *testing.T) {
	for name, ends := range map[string]bool{"the session lives": false, "the session has ended": true} {
		t.Run(name, func(t *testing.T) {
			cluster := newClusterWithLease(t, time.Hour)
			cluster.ShortenLease(time.Second)
			dir, s := mountOn(t, cluster, func(o *fs.Options) { o.OpTimeout = time.Hour; slowWriteback(o) })
			eventually(t, "events come", func() bool { return fs.UsesFullTTL(s) })
			cluster.PutRaw(root(t, cluster), "f", []byte("x"))
			f := openFile(t, filepath.Join(dir, "f"))
			ok(t, flockNow(f, unix.LOCK_EX))
			session := cluster.Session()
			_, err := f.ReadAt(make([]byte, 1), 0)
			ok(t, err)
			page, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED) // never touched
			ok(t, err)
			defer unix.Munmap(page)
			outlastLease(t, cluster) // the page alone proves nothing: the kernel may evict it at any time
			eventually(t, "the page is dropped", func() bool {
				var resident byte
				_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), 1, uintptr(unsafe.Pointer(&resident)))
				return errno == 0 && resident&1 == 0
			})
			read := make(chan error, 1)
			go func() { _, err := f.ReadAt(make([]byte, 1), 0); read <- err }()
			var want error
			if ends {
				want = syscall.EIO
				cluster.EndSession(session)
			}
			cluster.SetBefore(nil)
			if err := <-read; !errors.Is(err, want) || (cluster.Session() != session) != ends {
				t.Errorf("read: %v, want %v; the session was %s and is %s", err, want, session, cluster.Session())
			}
			if ends {
				ok(t, flockNow(openFile(t, filepath.Join(dir, "f")), unix.LOCK_EX))
			}
		})
	}
}

// The kernel's dirty pages are unsent changes too.
func TestEndedSessionDropsDirtyMappings(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	cluster.PutRaw(root(t, cluster), "data", []byte("old"))
	locked, free := openFile(t, filepath.Join(dir, "lock")), openFile(t, filepath.Join(dir, "free"))
	ok(t, flockNow(locked, unix.LOCK_EX))
	exit := withMappings(t, filepath.Join(dir, "data"), `ctypes.memmove(a, b"new", 3)`)
	cluster.EndSession(cluster.Session())
	ok(t, flockNow(free, unix.LOCK_EX))
	exit()
	_ = s.Sync(t.Context()) // reports the loss
	if got := content(t, cluster, "data"); got != "old" {
		t.Errorf("the file has %q, which was written under the lost lock", got)
	}
	eventually(t, "every loss is reported", func() bool { return fs.OpenFiles(s) == 2 && s.Sync(t.Context()) == nil })
}

// A lock that was granted although both the request and its cancellation failed is released.
func TestIndeterminateLockIsReleased(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	f, g := openFile(t, filepath.Join(dir, "f")), openFile(t, filepath.Join(dir, "f"))
	lost := failing("lock", object.KindUnavailable)
	cluster.SetAfter(lost)
	ok(t, flockNow(f, unix.LOCK_EX)) // asked at once, the cluster says that it was granted
	ok(t, flockNow(f, unix.LOCK_UN))
	cluster.SetBefore(failing("cancel lock", object.KindUnavailable))
	if err := flockNow(f, unix.LOCK_EX); !errors.Is(err, syscall.EIO) {
		t.Errorf("%v, want EIO", err)
	}
	whole := object.Lock{Class: object.LockFlock, Exclusive: true, Last: object.LastByte}
	if held, err := cluster.Another().TestLock(t.Context(), inode(t, f), whole); err != nil || held == nil {
		t.Fatal("the cluster has no lock, and this test shows nothing")
	}
	cluster.SetAfter(nil)
	cluster.SetBefore(nil)
	ok(t, flockNow(g, unix.LOCK_EX))
}

// A clean unmount closes the session. A mount that takes no lock opens none.
func TestSessionIsOpenedOnlyForLocks(t *testing.T) {
	need.FUSE(t)
	cluster := newCluster(t)
	for _, lock := range []bool{false, true} {
		cluster.Calls()
		func() {
			dir := t.TempDir()
			s, err := fs.Mount(t.Context(), fs.Options{Backend: cluster, Bucket: "box", Dir: dir})
			ok(t, err)
			defer func() { ok(t, s.Unmount()) }()
			f, err := os.Create(filepath.Join(dir, "f"))
			ok(t, err)
			defer f.Close()
			if lock {
				ok(t, flockNow(f, unix.LOCK_EX))
			}
		}()
		want := map[bool]int{true: 1}[lock]
		if calls := cluster.Calls(); calls["open lease"] != want || calls["close lease"] != want {
			t.Errorf("with a lock: %v; %v", lock, calls)
		}
	}
}

func TestLocalLocksSendNoRequests(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.LocalLocks = true })
	f, g := openFile(t, filepath.Join(dir, "f")), openFile(t, filepath.Join(dir, "f"))
	ok(t, flockNow(f, unix.LOCK_EX))
	if err := flockNow(g, unix.LOCK_EX); !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("%v, want EAGAIN", err)
	}
	ok(t, flockNow(f, unix.LOCK_UN))
	ok(t, flockNow(g, unix.LOCK_EX))
	if calls := cluster.Calls(); calls["lock"] != 0 {
		t.Errorf("requests: %v", calls)
	}
}
