package diskcache

import (
	"bytes"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"
)

func open(t testing.TB, dir string, size int64) *Cache {
	t.Helper()
	c, err := OpenWith(Options{Dir: dir, Size: size, Timeout: time.Minute, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

func eventually(t testing.TB, what string, check func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !check(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("never: " + what)
		}
	}
}

// made is a content of its own bytes.
func made(inode uint64, size int64) (Content, []byte) {
	body := make([]byte, size)
	_, _ = testrand.Reader(uint64(inode)).Read(body)
	return Content{Inode: inode, Version: 7, Size: size, Born: 1, Mtime: 2}, body
}

// diskUse is what the files in a directory really take.
func diskUse(t testing.TB, dir string) (sum int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if info, err := d.Info(); err == nil {
			sum += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

// Whatever was kept in whatever pieces: a read tells bytes of that content, and all of those that were kept from
// where it begins.
func TestReadsTellWhatWasWritten(t *testing.T) {
	c := open(t, t.TempDir(), 1<<30)
	inode := uint64(0)
	rapid.Check(t, func(r *rapid.T) {
		inode++
		size := rapid.Int64Range(1, 2*blockSize+5*pageSize).Draw(r, "size")
		of, body := made(inode, size)
		there := make([]bool, (size+pageSize-1)/pageSize)
		span := func(what string) (from, to int64) {
			from = rapid.Int64Range(0, size-1).Draw(r, what)
			return from, rapid.Int64Range(from+1, size).Draw(r, what+" to")
		}
		for range rapid.IntRange(0, 4).Draw(r, "writes") {
			from, to := span("write")
			c.Write(of, from, body[from:to])
			for p := range there {
				if at := int64(p) * pageSize; at >= from && min(at+pageSize, size) <= to {
					there[p] = true
				}
			}
		}
		for range 4 {
			from, to := span("read")
			want := from
			for want < to && there[want/pageSize] {
				want = min(to, want-want%pageSize+pageSize)
			}
			dst := make([]byte, to-from)
			if n := c.Read(of, from, dst); int64(n) != want-from || !bytes.Equal(dst[:n], body[from:want]) {
				r.Fatalf("%d bytes from %d on, of %d that are there", n, from, want-from)
			}
		}
		other := of
		other.Version++
		if n := c.Read(other, 0, make([]byte, size)); n != 0 {
			r.Fatalf("%d bytes of another version", n)
		}
	})
}

// Whatever a crash, a bad disk or a person made of a file, no byte comes out of it that is not the content's.
func FuzzDamagedBlock(f *testing.F) {
	of, body := made(1, 3*pageSize+100)
	name := of.block(0).name
	c := open(f, f.TempDir(), MinSize)
	c.Write(of, 0, body)
	whole, err := c.dir.Load().root.ReadFile(name)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(0, len(whole), []byte{0})                // as it is, since the first sum is not changed to 0 …
	f.Add(headSize+5, len(whole), []byte("wrong")) // data
	f.Add(2*sumSize, len(whole), make([]byte, 8))  // a page that is not there
	f.Add(0, headSize+pageSize, []byte{})          // torn
	f.Add(0, 3, []byte{})
	f.Fuzz(func(t *testing.T, at, length int, patch []byte) {
		raw := bytes.Clone(whole[:min(uint(length), uint(len(whole)))])
		if uint(at) < uint(len(raw)) {
			copy(raw[at:], patch)
		}
		if err := c.dir.Load().root.WriteFile(name, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, off := range []int{0, 5, pageSize, 3 * pageSize} {
			dst := make([]byte, len(body)-off)
			if n := c.Read(of, int64(off), dst); !bytes.Equal(dst[:n], body[off:off+n]) {
				t.Fatalf("wrong bytes from %d on", off)
			}
		}
	})
}

// A damaged block is dropped, counted, and can be kept anew.
func TestDamagedBlockIsDropped(t *testing.T) {
	c := open(t, t.TempDir(), MinSize)
	of, body := made(1, 100_000)
	c.Write(of, 0, body)
	raw, err := c.dir.Load().root.ReadFile(of.block(0).name)
	if err != nil {
		t.Fatal(err)
	}
	raw[headSize+50_000]++
	if err := c.dir.Load().root.WriteFile(of.block(0).name, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	dst := make([]byte, len(body))
	if n := c.Read(of, 0, dst); n != 0 || c.Stats().Damaged != 1 {
		t.Fatalf("%d bytes, %+v", n, c.Stats())
	}
	c.Write(of, 0, body)
	if n := c.Read(of, 0, dst); n != len(body) || !bytes.Equal(dst, body) {
		t.Fatalf("%d bytes", n)
	}
}

// Two processes share a directory and its bound, also from one run to the next; what is used stays, the rest goes.
func TestBoundIsSharedAndWhatIsUsedStays(t *testing.T) {
	dir := t.TempDir()
	one, two := open(t, dir, MinSize), open(t, dir, MinSize)
	used, body := made(0, blockSize)
	one.Write(used, 0, body)
	dst := make([]byte, blockSize)
	if n := two.Read(used, 0, dst); n != blockSize || !bytes.Equal(dst, body) {
		t.Fatalf("the other one has %d bytes", n)
	}
	long := time.Now().Add(-time.Hour)
	// Beside the blocks there are two files of ours, and a sweep overlooks the block being written.
	const allowed = MinSize + 2*pageSize + blockSize + pageSize
	for i := range uint64(2 * MinSize / blockSize) {
		of, body := made(i+1, blockSize)
		c := []*Cache{one, two}[i%2]
		eventually(t, "there is room for more", func() bool {
			c.Write(of, 0, body)
			return c.Read(of, 0, dst) == blockSize
		})
		if err := c.dir.Load().root.Chtimes(of.block(0).name, long, long); err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		if i%8 == 0 {
			if now := diskUse(t, dir); now > allowed {
				t.Fatalf("%d bytes are on disk, %d allowed", now, allowed)
			}
		}
	}
	if n := one.Read(used, 0, dst); n != blockSize {
		t.Error("what was used last is gone")
	}
	if s := one.Stats().Evicted + two.Stats().Evicted; s < MinSize/2 {
		t.Errorf("%d bytes were dropped", s)
	}
}

// A read renews the time of last use, so that what is read often stays.
func TestReadIsUse(t *testing.T) {
	c := open(t, t.TempDir(), MinSize)
	of, body := made(1, pageSize)
	c.Write(of, 0, body)
	old := time.Now().Add(-2 * touchAfter)
	name := of.block(0).name
	if err := c.dir.Load().root.Chtimes(name, old, old); err != nil {
		t.Fatal(err)
	}
	c.Read(of, 0, make([]byte, 1))
	if info, err := c.dir.Load().root.Stat(name); err != nil || time.Since(info.ModTime()) > touchAfter {
		t.Errorf("used at %v, %v", info.ModTime(), err)
	}
}

// A disk without room fails nobody: the cache makes do with what there is, leaves some, and gives way to others, though
// nobody reads.
func TestFullDisk(t *testing.T) {
	need.Root(t)
	const disk = 32 << 20
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=32m"); err != nil {
		need.Skip(t, "no tmpfs can be mounted: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	bubble.Test(t, func(t *testing.T) {
		c := open(t, dir, 1<<30)
		of, body := made(1, blockSize)
		for i := range uint64(2 * disk / blockSize) {
			of.Inode = i + 1
			c.Write(of, 0, body)
		}
		eventually(t, "the cache leaves some of the disk free", func() bool {
			c.Write(of, 0, body)
			return c.dir.Load().allowed.Load() <= disk-disk/diskReserve && diskUse(t, dir) <= disk-disk/diskReserve
		})
		eventually(t, "it goes on", func() bool {
			c.Write(of, 0, body)
			return c.Read(of, 0, make([]byte, blockSize)) == blockSize
		})
		for tries := 0; os.WriteFile(filepath.Join(dir, "others"), make([]byte, disk/2), 0o600) != nil; tries++ {
			if tries == 20 {
				t.Fatal("others find no room")
			}
			time.Sleep(lookAfter) // on the test's own clock
		}
	})
}

func TestOpenRefuses(t *testing.T) {
	if _, err := Open(t.TempDir(), MinSize-1, slog.New(slog.DiscardHandler)); !object.IsKind(err, object.KindInvalid) {
		t.Errorf("a small one: %v", err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, layout), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, MinSize, slog.New(slog.DiscardHandler)); !object.IsKind(err, object.KindPermission) {
		t.Errorf("one that others may read: %v", err)
	}
	if _, err := Open("/dev/null", MinSize, slog.New(slog.DiscardHandler)); err == nil {
		t.Error("a file")
	}
}

// Many at once read and write the same blocks, with a sweep among them.
func TestConcurrentUse(t *testing.T) {
	dir := t.TempDir()
	caches := []*Cache{open(t, dir, MinSize), open(t, dir, MinSize)}
	of, body := made(1, 2*blockSize+5)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			c := caches[i%2]
			dst := make([]byte, len(body))
			for k := range 20 {
				off := (i + k) % 7 * pageSize
				c.Write(of, int64(off), body[off:])
				if n := c.Read(of, int64(off), dst[off:]); !bytes.Equal(dst[off:off+n], body[off:off+n]) {
					t.Error("wrong bytes")
				}
			}
			c.dir.Load().wake.Notify()
		})
	}
	all.Wait()
	if n := caches[0].Read(of, 0, make([]byte, len(body))); n != len(body) {
		t.Errorf("%d bytes are there in the end", n)
	}
}

// Blocks that come from the disk are checked like others, and take no memory in the kernel.
func TestColdBlocksBypassThePageCache(t *testing.T) {
	c := open(t, t.TempDir(), MinSize)
	of, body := made(1, 2*blockSize)
	c.Write(of, 0, body)
	dst := iobuf.Get(blockSize)
	defer iobuf.Put(dst)
	for _, damaged := range []bool{false, true} {
		off := int64(0)
		if damaged {
			off = blockSize
		}
		f, err := c.dir.Load().root.OpenFile(of.block(off).name, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if damaged {
			_, err = f.WriteAt([]byte{^body[off+9]}, headSize+9)
		}
		fd := int(f.Fd())
		if err := errors.Join(err, f.Sync(), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)); err != nil {
			t.Fatal(err)
		}
		if !iobuf.IsWorthReadingDirect(fd, dst, headSize) {
			need.Skip(t, "this kernel and temporary directory allow no direct reads")
		}
		switch n := c.Read(of, off, dst); {
		case damaged && (n != 0 || c.Stats().Damaged != 1):
			t.Errorf("%d bytes of a damaged block, %+v", n, c.Stats())
		case !damaged && !bytes.Equal(dst[:n], body[:blockSize]):
			t.Errorf("%d bytes that differ", n)
		case !damaged && !iobuf.IsWorthReadingDirect(fd, dst, headSize):
			t.Error("the block is in the page cache")
		}
	}
}
