package diskcache

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// warnings counts them.
type warnings struct {
	slog.Handler
	atomic.Int64
}

func (w *warnings) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		w.Add(1)
	}
	return nil
}

// watched is a cache, and what it has logged.
type watched struct {
	*Cache
	t        *testing.T
	warnings *warnings
	inode    uint64
}

func watch(t *testing.T, o Options) *watched {
	w := &warnings{Handler: slog.NewTextHandler(t.Output(), nil)}
	o.Size, o.Logger = MinSize, slog.New(w)
	c, err := OpenWith(o)
	check(t, err)
	t.Cleanup(func() { check(t, c.Close()) })
	return &watched{Cache: c, t: t, warnings: w}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keeps reports whether the cache takes a new content.
func (w *watched) keeps() bool {
	w.inode++
	of, body := made(w.inode, 2*pageSize)
	w.Write(of, 0, body)
	got := make([]byte, len(body))
	return w.Read(of, 0, got) == len(body) && bytes.Equal(got, body)
}

// survives checks that the fault costs one warning, and that the cache works after repair.
func (w *watched) survives(repair func()) {
	w.t.Helper()
	eventually(w.t, "a warning", func() bool { w.keeps(); return w.warnings.Load() > 0 })
	w.keeps()
	w.Stats()
	repair()
	eventually(w.t, "the cache is used again", w.keeps)
	if n := w.warnings.Load(); n != 1 {
		w.t.Errorf("%d warnings", n)
	}
}

func smallDisk(t *testing.T, dir string) string {
	need.Root(t)
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
		need.Skip(t, "no tmpfs can be mounted: %v", err)
	}
	t.Cleanup(func() { check(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

func TestCacheSurvivesAFullDisk(t *testing.T) {
	t.Parallel()
	dir := smallDisk(t, t.TempDir())
	check(t, os.WriteFile(dir+"/fill", make([]byte, 8<<20), 0o600))
	watch(t, Options{Dir: dir, Timeout: time.Minute}).survives(func() { check(t, os.Remove(dir+"/fill")) })
}

func TestCacheSurvivesAReadOnlyDisk(t *testing.T) {
	t.Parallel()
	dir := smallDisk(t, t.TempDir())
	check(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	watch(t, Options{Dir: dir, Timeout: time.Minute}).survives(func() { check(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, "")) })
}

func TestCacheSurvivesItsRemoval(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "cache")
	w := watch(t, Options{Dir: dir, Timeout: time.Minute})
	eventually(t, "the cache is used", w.keeps)
	check(t, os.RemoveAll(dir))
	w.survives(func() {})
	if diskUse(t, dir) == 0 {
		t.Error("the directory is empty")
	}
}

func TestCacheBelowTheMountPointStaysThere(t *testing.T) {
	t.Parallel()
	point := t.TempDir()
	w := watch(t, Options{Dir: point + "/cache", MountPoint: point, Timeout: time.Minute})
	smallDisk(t, point)
	check(t, w.covered.RemoveAll("cache"))
	w.survives(func() {})
	if entries, err := os.ReadDir(point); err != nil || len(entries) > 0 {
		t.Errorf("the mount has %v, %v", entries, err)
	}
}

// A FIFO in the place of a block blocks every open of it, until its other end is opened too.
func TestCacheSurvivesAHungDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	of, _ := made(1<<40, pageSize)
	path := filepath.Join(dir, layout, of.block(0).name)
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, syscall.Mkfifo(path, 0o600))
	w := watch(t, Options{Dir: dir, Timeout: 3 * time.Second})
	eventually(t, "a read hangs", func() bool {
		if n := w.Read(of, 0, make([]byte, pageSize)); n != 0 {
			t.Fatalf("read %d bytes", n)
		}
		return w.outage.Load() != nil && len(w.calls) > 0
	})
	if w.keeps() {
		t.Error("the disk was used while it hung")
	}
	w.survives(func() {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		check(t, err)
		t.Cleanup(func() { f.Close() })
	})
}
