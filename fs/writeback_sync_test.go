package fs_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withMappings has a child process map a file twice, as a and b, and run Python statements. It
// returns when those have run; the child lives on until exit is called.
func withMappings(t *testing.T, path, statements string) (exit func()) {
	t.Helper()
	need.Command(t, "python3")
	cmd := exec.Command("python3", "-S", "-c", `import ctypes, os, sys
libc = ctypes.CDLL(None); libc.mmap.restype = ctypes.c_void_p
fd = os.open(sys.argv[1], os.O_RDWR)
size = ctypes.c_size_t(4096)
a, b = (ctypes.c_void_p(libc.mmap(None, size, 3, 1, fd, ctypes.c_long(0))) for _ in range(2))
`+statements+`
print(flush=True); sys.stdin.read()`, path)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	ok(t, err)
	out, err := cmd.StdoutPipe()
	ok(t, err)
	ok(t, child.Start(cmd))
	exit = func() { in.Close(); _ = cmd.Wait() }
	t.Cleanup(exit)
	_, err = bufio.NewReader(out).ReadString('\n')
	ok(t, err)
	return exit
}

func syncDir(t *testing.T, dir string) error {
	t.Helper()
	d, err := os.Open(dir)
	ok(t, err)
	defer d.Close()
	return d.Sync()
}

func TestMappedWritesAfterTheLastCloseAreDurable(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	ok(t, os.WriteFile(dir+"/f", []byte("old"), 0o644))
	// The second mapping holds back the RELEASE, which would flush too.
	withMappings(t, dir+"/f", `os.close(fd); ctypes.memmove(a, b"new", 3); libc.munmap(a, size)`)
	if fs.Lacks(s, kernel.MunmapWaits) {
		eventually(t, "the page is stored", func() bool { return content(t, cluster, "f") == "new" })
	}
	if got := content(t, cluster, "f"); got != "new" {
		t.Errorf("after munmap the cluster has %q", got)
	}
}

// Only the kernels of `make test-kernels` let the program exit before its pages are stored.
func TestUnmountWaitsForThePagesOfAnExitedProgram(t *testing.T) {
	for name, finish := range map[string]func(t *testing.T, dir string, s *fs.Server) error{
		"sync":    func(t *testing.T, dir string, _ *fs.Server) error { return syncDir(t, dir) },
		"unmount": func(_ *testing.T, _ string, s *fs.Server) error { return s.Unmount() },
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, func(o *fs.Options) { fs.Without(kernel.MunmapWaits)(o); o.MemoryBytes = 16 << 20 })
			const pages, stride = 60, 8192 // each takes a request, and the kernel sends eight at a time
			cluster.PutRaw(root(t, cluster), "f", make([]byte, pages*stride))
			cluster.SetBefore(func(ctx context.Context, _ string) error { return wait.Sleep(ctx, 50*time.Millisecond) }) // a distant one
			withMappings(t, dir+"/f", fmt.Sprintf(`whole = libc.mmap(None, ctypes.c_size_t(%d), 3, 1, fd, ctypes.c_long(0)); os.close(fd)
for off in range(0, %[1]d, %d): ctypes.memmove(whole + off, b"x", 1)`, pages*stride, stride))()
			ok(t, finish(t, dir, s))
			if stored := strings.Count(content(t, cluster, "f"), "x"); stored != pages {
				t.Errorf("%d of %d pages are stored", stored, pages)
			}
		})
	}
}

func TestFsyncOfTheRootFlushesTheMount(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	ok(t, os.WriteFile(dir+"/mapped", []byte("old"), 0o644))
	withMappings(t, dir+"/mapped", `ctypes.memmove(a, b"new", 3)`)
	f, err := os.Create(dir + "/open")
	ok(t, err)
	defer f.Close()
	_, err = io.WriteString(f, "written")
	ok(t, err)
	cluster.SetBefore(failing("write", object.KindNoLocks))
	if err := syncDir(t, dir); !errors.Is(err, syscall.ENOLCK) {
		t.Errorf("while writes fail: %v", err)
	}
	cluster.SetBefore(nil)
	ok(t, syncDir(t, dir))
	if got := content(t, cluster, "mapped") + " " + content(t, cluster, "open"); got != "new written" {
		t.Errorf("the cluster has %q", got)
	}
}

// syncFrom runs sync(1), which has no files open, and reports whether it succeeded.
func syncFrom(t *testing.T, args ...string) bool {
	t.Helper()
	need.Command(t, "sync")
	return child.Run(exec.Command("sync", args...)) == nil
}

func TestFsyncOfTheRootSparesApplications(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	ok(t, os.WriteFile(dir+"/other", []byte("old"), 0o644))
	eventually(t, "the file is released", func() bool { return fs.Writers(s) == 0 })
	runtime.LockOSThread() // the thread that opens the file must outlive the test's calls
	defer runtime.UnlockOSThread()
	openFile(t, dir+"/db")
	exit := withMappings(t, dir+"/other", `os.write(fd, b"new")`)

	if !syncFrom(t, "-d", dir) || content(t, cluster, "other") != "old" {
		t.Error("fdatasync of the root failed, or flushed a file")
	}
	cluster.SetBefore(failing("write", object.KindPermission))
	if err := syncDir(t, dir); err != nil {
		t.Errorf("a database got another program's error: %v", err)
	}
	if syncFrom(t, dir) {
		t.Error("sync succeeded while writes fail")
	}
	cluster.SetBefore(nil)
	exit()
	ok(t, s.Sync(t.Context()))
}

func TestUnmountReportsLostWrites(t *testing.T) {
	for name, statements := range map[string]string{
		"mapped, after close": `os.close(fd); ctypes.memmove(a, b"new", 3)`,
		"mapped, no close":    `ctypes.memmove(a, b"new", 3)`,
		"written, no close":   `os.write(fd, b"new")`,
	} {
		t.Run(name, func(t *testing.T) { testUnmountReportsLoss(t, statements) })
	}
}

func testUnmountReportsLoss(t *testing.T, statements string) {
	need.FUSE(t)
	cluster, dir := newCluster(t), t.TempDir()
	s, err := fs.Mount(t.Context(), fs.Options{Backend: cluster, Bucket: "box", Dir: dir})
	ok(t, err)
	t.Cleanup(func() { _ = s.Unmount() })
	ok(t, os.WriteFile(dir+"/f", []byte("old"), 0o644))
	cluster.SetBefore(failing("write", object.KindPermission))
	withMappings(t, dir+"/f", statements)()
	eventually(t, "the file is released", func() bool { return fs.Writers(s) == 0 })

	// An application's fsync of the root must not use up the report.
	if err := syncDir(t, dir); !errors.Is(err, syscall.EACCES) {
		t.Errorf("fsync of the root: %v", err)
	}

	// An attempt that fails must not use up the report.
	busy, err := os.Open(dir)
	ok(t, err)
	if err := s.Unmount(); !object.IsKind(err, object.KindBusy) {
		t.Errorf("while in use: %v", err)
	}
	ok(t, busy.Close())
	if err := s.Unmount(); !object.IsKind(err, object.KindPermission) || !strings.Contains(err.Error(), "lost") {
		t.Errorf("Unmount: %v", err)
	}
}

func TestLossThatOnlyCloseReportedIsReportedOnceMore(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	locked, other := openFile(t, dir+"/locked"), openFile(t, dir+"/other")
	ok(t, flockNow(locked, syscall.LOCK_EX))
	_, err := locked.WriteString("guarded by the lock")
	ok(t, err)
	cluster.EndSession(cluster.Session())
	ok(t, flockNow(other, syscall.LOCK_EX)) // the mount learns that the session has ended
	if err := locked.Close(); !errors.Is(err, syscall.EIO) {
		t.Errorf("close: %v", err)
	}
	eventually(t, "the file is released", func() bool { return fs.Writers(s) == 1 })
	wantLossReported(t, s)
	ok(t, s.Sync(t.Context()))
}

func TestLossThatFsyncReportedIsNotReportedAgain(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	f := openFile(t, dir+"/f")
	_, err := f.WriteString("refused")
	ok(t, err)
	cluster.SetBefore(failing("write", object.KindPermission))
	if synced, closed := f.Sync(), f.Close(); synced == nil || closed == nil {
		t.Errorf("fsync returns %v, and close %v", synced, closed)
	}
	eventually(t, "the file is released", func() bool { return fs.Writers(s) == 0 })
	ok(t, s.Sync(t.Context()))
}

// A shell ignores the result of its own close.
func TestSyncFailsOnceAfterALostRedirection(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	cluster.SetBefore(failing("write", object.KindPermission))
	ok(t, child.Run(exec.Command("sh", "-c", `echo text >"$0"/f; true`, dir)))
	eventually(t, "the file is released", func() bool { return fs.Writers(s) == 0 })
	if first, second := syncFrom(t, dir), syncFrom(t, dir); first || !second {
		t.Errorf("the first sync succeeds: %v; the second: %v", first, second)
	}
}

func TestFsyncOfTheRootKeepsPagesThatAreNotMapped(t *testing.T) {
	dir, _, _ := mount(t, slowWriteback)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	db := openFile(t, dir+"/db")
	_, err := db.Write(make([]byte, os.Getpagesize()))
	ok(t, err)
	cached := func() byte { // the mapping is never touched, and is gone before the next fsync
		page, err := unix.Mmap(int(db.Fd()), 0, os.Getpagesize(), unix.PROT_READ, unix.MAP_PRIVATE)
		ok(t, err)
		var resident byte
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), uintptr(len(page)), uintptr(unsafe.Pointer(&resident)))
		if ok(t, unix.Munmap(page)); errno != 0 {
			t.Fatal("mincore:", errno)
		}
		return resident & 1
	}
	// Memory pressure may take the page as well, but not every time.
	eventually(t, "a page survives the fsync", func() bool {
		_, err := db.ReadAt(make([]byte, 1), 0)
		ok(t, err)
		ok(t, syncDir(t, dir))
		return cached() == 1
	})
}

func TestSyncFailsOnceAfterALossInAFileThatStaysOpen(t *testing.T) {
	dir, cluster, s := mount(t, slowWithExpiredTokens)
	f, ino := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
	reader, err := os.Open(f.Name())
	ok(t, err)
	defer reader.Close()
	line(t, f, "mine\n")
	cluster.SetBefore(failingAmidChanges(t, cluster, object.KindUnavailable))
	fs.Flush(s, ino)
	if cluster.SetBefore(nil); f.Close() == nil {
		t.Fatal("close does not report the loss")
	}
	if first, second := syncFrom(t, dir), syncFrom(t, dir); first || !second {
		t.Errorf("the first sync succeeds: %v; the second: %v", first, second)
	}
}
