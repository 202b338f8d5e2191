package fs_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// openBare opens as C does: os.Open asks for the attributes, too.
func openBare(t *testing.T, path string, flags int) int {
	t.Helper()
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o600)
	ok(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	return fd
}

// These calls stop at the kernel's cached size, and never revalidate it.
func TestSendfileAndCopySeeRemoteAppends(t *testing.T) {
	more := strings.Repeat("new", 5000)
	for call, transfer := range map[string]func(to, from int) (int, error){
		"copy_file_range": func(to, from int) (int, error) { return unix.CopyFileRange(from, nil, to, nil, 1<<20, 0) },
		"sendfile":        func(to, from int) (int, error) { return unix.Sendfile(to, from, nil, 1<<20) },
	} {
		for _, after := range []string{"open", "lock"} {
			t.Run(call+" after "+after, func(t *testing.T) {
				dir, cluster, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
				cluster.HoldEvents(true)
				ino := cluster.PutRaw(root(t, cluster), "log", []byte("old"))
				from := openBare(t, dir+"/log", unix.O_RDONLY)
				// The kernel has the last page, with zeros behind.
				_, err := unix.Pread(from, make([]byte, 3), 0)
				ok(t, err)
				appendElsewhere(t, cluster, ino, more)
				if after == "open" {
					from = openBare(t, dir+"/log", unix.O_RDONLY)
				} else {
					ok(t, unix.Flock(from, unix.LOCK_SH))
				}
				to := openBare(t, dir+"/copy", unix.O_WRONLY|unix.O_CREAT)
				for n := 1; n > 0 || err == unix.EINTR; {
					n, err = transfer(to, from)
				}
				ok(t, err)
				ok(t, unix.Fsync(to))
				if got := content(t, cluster, "copy"); got != "old"+more {
					t.Errorf("the copy has %d bytes, and begins with %.10q", len(got), got)
				}
			})
		}
	}
}

// The kernel checks a copy within a file against its cached size, which no notification lowers.
func TestCopyWithinFileSeesRemoteTruncation(t *testing.T) {
	dir, cluster, s := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	awaitEventStream(t, cluster)
	cluster.HoldEvents(true)
	var checked [2]int // without and with an invalidation
	try := func(i int) {
		name := "log" + strconv.Itoa(i)
		ino := cluster.PutRaw(root(t, cluster), name, []byte("0123456789"))
		openBare(t, dir+"/"+name, unix.O_RDONLY)
		_, err := cluster.SetAttr(t.Context(), ino, api.SetAttr{Size: new(int64(2))})
		ok(t, err)
		if i%2 == 1 { // as a poll or a recall does
			cluster.SetBefore(func(context.Context, string) error { fs.InvalidateAttrs(s, ino); return nil })
		}
		start := time.Now()
		fd, from, to := openBare(t, dir+"/"+name, unix.O_RDWR), int64(0), int64(4)
		cluster.SetBefore(nil)
		if time.Since(start) >= fs.SizeWait { // the machine stalled for longer than invalidations wait
			return
		}
		checked[i%2]++
		_, err = unix.CopyFileRange(fd, &from, fd, &to, 8, 0)
		ok(t, err)
		if got := content(t, cluster, name); got != "01\x00\x0001" {
			t.Fatalf("%s has %q", name, got)
		}
	}
	made := 0
	for range tries(200) { // an invalidation that races with the reply rarely hits it
		try(made)
		made++
	}
	if stalls := made - checked[0] - checked[1]; stalls > 20 && !inGuest() {
		t.Fatalf("%d of %d opens took %v or longer", stalls, made, fs.SizeWait)
	}
	for ; min(checked[0], checked[1]) < 10; made++ {
		if made == 400 {
			t.Fatalf("of 200 opens of each kind, only %v took less than %v", checked, fs.SizeWait)
		}
		try(made)
	}
}

func TestFlushKeepsReportedCtime(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.CacheTTL = -1 })
	f, ino := openLog(t, dir, cluster, []byte("old"), 0)
	awaitEventStream(t, cluster)
	ctime := func() int64 {
		var st unix.Stat_t
		ok(t, unix.Stat(dir+"/log", &st))
		return st.Ctim.Nano()
	}
	for name, change := range map[string]func(){
		"chmod":             func() { ok(t, os.Chmod(dir+"/log", 0o600)) },
		"a write here":      func() { line(t, f, "x"); ok(t, f.Sync()) },
		"a write elsewhere": func() { appendElsewhere(t, cluster, ino, "x") },
	} {
		line(t, f, "new")
		written := ctime()
		ok(t, f.Sync())
		if got := ctime(); got != written {
			t.Errorf("fsync moved the ctime by %d ns", got-written)
		}
		if change(); ctime() <= written {
			t.Errorf("%s left the ctime", name)
		}
	}
	_, err := f.Seek(0, io.SeekStart)
	ok(t, err)
	line(t, f, "new")
	written := ctime()
	appendElsewhere(t, cluster, ino, "x")
	ok(t, f.Sync())
	eventually(t, "a write of another between stat and fsync moves the ctime", func() bool { return ctime() > written })
}

// awaitEventStream waits until the mount receives events, since the start of the stream clears its
// caches.
func awaitEventStream(t *testing.T, cluster nodeClient) {
	t.Helper()
	cluster.PutRaw(root(t, cluster), "event", nil)
	eventually(t, "the mount listens", cluster.Heard)
}

// The zeros past the end of the last page never show, however long earlier pages take to drop.
func TestRemoteAppendExposesNoZeros(t *testing.T) {
	const size = 1<<20 + 3
	dir, cluster, s := mount(t, func(o *fs.Options) { o.CacheTTL = -1 })
	ino := cluster.PutRaw(root(t, cluster), "log", bytes.Repeat([]byte("x"), size))
	awaitEventStream(t, cluster)
	eventually(t, "the kernel is told", func() bool { return fs.InvalidationsSent(s) })
	cluster.HoldEvents(true)
	fd, out := openBare(t, dir+"/log", unix.O_RDONLY), t.TempDir()+"/out"
	to := openBare(t, out, unix.O_WRONLY|unix.O_CREAT)
	ok(t, unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM))
	_, err := unix.Pread(fd, make([]byte, 1), size-1)
	ok(t, err)

	var wg sync.WaitGroup
	defer wg.Wait()
	var first atomic.Bool
	cluster.SetBefore(func(_ context.Context, op string) error {
		if op == "read" && !first.Swap(true) { // an early page is locked now
			appendElsewhere(t, cluster, ino, "new")
			wg.Go(func() { _ = unix.Fstat(fd, new(unix.Stat_t)) })
			<-time.After(300 * time.Millisecond) // a slow answer
		}
		return nil
	})
	wg.Go(func() { _, _ = unix.Pread(fd, make([]byte, 1), 1<<16) })
	eventually(t, "more is there", func() bool {
		at := int64(size)
		n, _ := unix.Sendfile(to, fd, &at, 10)
		return n > 0
	})
	if got, err := os.ReadFile(out); string(got) != "new" {
		t.Errorf("%q was read, %v", got, err)
	}
}

// The kernel discards a reply that overlaps an invalidation, so one with a new mode must not.
func TestGrowingFileGetsNewMode(t *testing.T) {
	dir, cluster, s := mount(t, func(o *fs.Options) { o.CacheTTL = -1 })
	ino := cluster.PutRaw(root(t, cluster), "log", []byte("old"))
	awaitEventStream(t, cluster)
	eventually(t, "the kernel is told", func() bool { return fs.InvalidationsSent(s) })
	cluster.HoldEvents(true)
	fd := openBare(t, dir+"/log", unix.O_RDONLY)
	mode := uint32(0o600)
	_, err := cluster.SetAttr(t.Context(), ino, api.SetAttr{Mode: &mode})
	ok(t, err)
	appendElsewhere(t, cluster, ino, "new")
	var st unix.Statx_t
	for _, how := range []int{unix.AT_STATX_FORCE_SYNC, unix.AT_STATX_DONT_SYNC} {
		ok(t, unix.Statx(fd, "", unix.AT_EMPTY_PATH|how, unix.STATX_MODE, &st))
	}
	if st.Mode&0o777 != 0o600 {
		t.Errorf("the kernel judges by mode %o", st.Mode)
	}
}

// A reader may fetch the last page while a direct append is in flight.
func TestLocalAppendExposesNoZeros(t *testing.T) {
	t.Run("this kernel", func(t *testing.T) { appendAmidReaders(t, 0) })
	t.Run("an old kernel", func(t *testing.T) { appendAmidReaders(t, kernel.MapDirect) })
}

func appendAmidReaders(t *testing.T, masked kernel.Features) {
	dir, cluster, s := mount(t, func(o *fs.Options) { slowWriteback(o); fs.Without(masked)(o) })
	lines := 2000
	if !fs.MapsDirect(s) { // each append waits until the readers have run
		lines = 200
	}
	f, _ := openLog(t, dir, cluster, []byte("x"), os.O_APPEND)
	var wg sync.WaitGroup
	var size atomic.Int64
	var over atomic.Bool
	defer func() { over.Store(true); wg.Wait() }()
	for range 3 {
		fd := openBare(t, dir+"/log", unix.O_RDONLY)
		wg.Go(func() {
			for buf := make([]byte, 4096); !over.Load(); {
				if n, _ := unix.Pread(fd, buf, size.Load()); n > 0 && bytes.IndexByte(buf[:n], 0) >= 0 {
					t.Errorf("%q was read", buf[:n])
					return
				}
			}
		})
	}
	for range tries(lines) {
		line(t, f, "line\n")
		size.Add(5)
	}
}

// A writer keeps an uncached last page locked until its reply, so the mount must not wait to drop
// it.
func TestWriteToCachedLastPageDoesNotDeadlock(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	f, _ := openLog(t, dir, cluster, []byte("old"), os.O_RDWR)
	want := "old"
	for _, dropped := range []bool{true, false, true} {
		_, err := f.ReadAt(make([]byte, 3), 0)
		ok(t, err)
		if dropped {
			ok(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		}
		_, err = f.WriteAt([]byte("new"), int64(len(want)))
		ok(t, err)
		want += "new"
	}
	if got, err := os.ReadFile(dir + "/log"); string(got) != want {
		t.Errorf("%q was read, %v", got, err)
	}
}

// Each thread reads its own write while the others cause invalidations and readahead.
func TestThreadsReadTheirWrites(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	f, _ := openLog(t, dir, cluster, make([]byte, 1<<16), os.O_RDWR)
	for _, size := range []int{8192, 3000} {
		var wg sync.WaitGroup
		for thread := range 4 {
			wg.Go(func() {
				got, at := make([]byte, size), int64(thread*size)
				for round := range tries(need.Size(300, 1500)) {
					want := bytes.Repeat([]byte{byte(round)}, size)
					_, err := f.WriteAt(want, at)
					if err == nil {
						_, err = f.ReadAt(got, at)
					}
					if err != nil || !bytes.Equal(got, want) {
						t.Errorf("%d bytes of %d were written, and %d to %d read: %v", size, want[0], got[0], got[size-1], err)
						return
					}
				}
			})
		}
		wg.Wait()
	}
}

func TestFollowerSeesFinalAppendOffsets(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, ino := openLog(t, dir, cluster, nil, os.O_APPEND)
	fd, buf := openBare(t, dir+"/log", unix.O_RDONLY), make([]byte, 4)
	line(t, f, "aaaa")
	_, err := unix.Pread(fd, buf, 0)
	ok(t, err)
	appendElsewhere(t, cluster, ino, "bb")
	ok(t, f.Sync())
	if got := content(t, cluster, "log"); !strings.HasPrefix(got, string(buf)) {
		t.Errorf("%q was read at the beginning of %q", buf, got)
	}
}
