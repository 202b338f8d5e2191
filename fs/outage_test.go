package fs_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stallCluster blocks every request until the returned function is called.
func stallCluster(cluster nodeClient) (end func()) {
	over := make(chan struct{})
	cluster.SetBefore(func(ctx context.Context, _ string) error {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-over:
			return nil
		}
	})
	return func() { cluster.SetBefore(nil); close(over) }
}

// df and stat of the mount point do not wait for an unresponsive cluster.
func TestRootUsesLastKnownValues(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.OpTimeout, o.CacheTTL = 5*time.Minute, -1 })
	var before, after syscall.Statfs_t
	ok(t, syscall.Statfs(dir, &before))
	defer stallCluster(cluster)()
	start := time.Now()
	ok(t, syscall.Statfs(dir, &after))
	if after.Blocks != before.Blocks {
		t.Errorf("df says %d blocks, before it was %d", after.Blocks, before.Blocks)
	}
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() {
		t.Errorf("stat of the mounted directory: %v", err)
	}
	if took := time.Since(start); took > time.Minute { // OpTimeout is five
		t.Errorf("it took %s", took)
	}
}

func TestSubdirectoryStatTimesOut(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.OpTimeout, o.CacheTTL = 5*time.Second, -1 })
	ok(t, os.Mkdir(dir+"/d", 0o755))
	defer stallCluster(cluster)()
	if _, err := os.Stat(dir + "/d"); !errors.Is(err, syscall.EIO) {
		t.Errorf("stat says %v, not EIO", err)
	}
}

// A program can write between AwaitStored and the unmount.
func TestLastFlushOutlastsAnOutageAfterAwaitStored(t *testing.T) {
	dir, cluster, s := mount(t, func(o *fs.Options) { o.OpTimeout = 5 * time.Second })
	s.AwaitStored()
	var attempts atomic.Int64
	cluster.SetBefore(func(_ context.Context, op string) error {
		if op == "write" && attempts.Add(1) <= 10 { // more than fit into that timeout
			return &object.Error{Kind: object.KindUnavailable}
		}
		return nil
	})
	if err := os.WriteFile(dir+"/f", []byte("text"), 0o644); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the close returns %v", err)
	}
	var err error
	eventually(t, "the unmount", func() bool {
		err = s.Unmount()
		return !object.IsKind(err, object.KindBusy)
	})
	ok(t, err)
	n, err := cluster.Lookup(t.Context(), root(t, cluster), "f")
	if ok(t, err); n.Size != 4 {
		t.Errorf("the file has %d bytes", n.Size)
	}
}

func TestStatfsOfStatsFile(t *testing.T) {
	dir, _ := mountOn(t, newCluster(t), nil)
	var root, stats syscall.Statfs_t
	ok(t, syscall.Statfs(dir, &root))
	ok(t, syscall.Statfs(dir+"/.stats", &stats))
	if stats.Blocks != root.Blocks {
		t.Errorf(".stats has %d blocks, and the root %d", stats.Blocks, root.Blocks)
	}
}

func TestStatsFileServesMetrics(t *testing.T) {
	dir, cluster, s := mount(t, nil)
	ok(t, os.WriteFile(dir+"/f", make([]byte, 12345), 0o644))
	text, err := os.ReadFile(dir + "/.stats")
	if err != nil || !strings.Contains(string(text), "bucketdb_mount_written_bytes_total 12345\n") {
		t.Errorf("%v: .stats says\n%s", err, text)
	}
	if names, err := filepath.Glob(dir + "/.*"); err != nil || len(names) != 0 {
		t.Errorf("%v: a listing shows %q", err, names)
	}
	if f, err := os.OpenFile(dir+"/.stats", os.O_WRONLY, 0); !errors.Is(err, syscall.EACCES) {
		t.Errorf("it opens for writing: %v", errors.Join(err, f.Close()))
	}
	if err := os.Chmod(dir+"/.stats", 0o600); err == nil {
		t.Error("its mode can be changed")
	}
	eventually(t, "what was opened is closed", func() bool { return fs.Handles(s) == 0 })
	families, err := s.Metrics().Gather()
	if err != nil || len(families) == 0 {
		t.Errorf("%d families, %v", len(families), err)
	}
	bucket, err := cluster.Lookup(t.Context(), object.RootInode, "box")
	ok(t, err)
	cluster.PutRaw(bucket.ID, ".stats", []byte("mine"))
	eventually(t, "the bucket's own .stats shows", func() bool {
		text, err := os.ReadFile(dir + "/.stats")
		return err == nil && string(text) == "mine"
	})
}

// A remotely unlinked file that is still alive does not open through a cached name. A database
// would replay a deleted journal.
func TestStaleDentryDoesNotOpenUnlinkedFile(t *testing.T) {
	cluster := newCluster(t)
	cluster.SetBefore(failing("events", object.KindUnavailable))
	dir, _ := mountOn(t, cluster, func(o *fs.Options) { o.CacheTTL = time.Hour })
	bucket, err := cluster.Lookup(t.Context(), object.RootInode, "box")
	ok(t, err)
	// Not by a file that this mount has open for a moment longer.
	ino := cluster.PutRaw(bucket.ID, "f", []byte("x"))
	_, err = os.Stat(dir + "/f")
	ok(t, err)
	ok(t, cluster.Hold(t.Context(), []object.InodeID{ino}))
	_, err = cluster.Remove(t.Context(), bucket.ID, "f")
	ok(t, err)
	if f, err := os.Open(dir + "/f"); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("it opens: %v", errors.Join(err, f.Close()))
	}
	if _, err := os.Stat(dir + "/f"); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("stat: %v", err)
	}
}

// An open sees the whole of a remotely extended file, even without events.
func TestLongerVersionIsReadWhole(t *testing.T) {
	cluster := newCluster(t)
	cluster.SetBefore(failing("events", object.KindUnavailable))
	dir, _ := mountOn(t, cluster, func(o *fs.Options) { o.CacheTTL = time.Hour })
	bucket, err := cluster.Lookup(t.Context(), object.RootInode, "box")
	ok(t, err)
	ino := cluster.PutRaw(bucket.ID, "f", []byte("short"))
	_, err = os.Stat(dir + "/f")
	ok(t, err)
	const want = "not so short any more"
	_, _, err = cluster.Write(t.Context(), ino, 0, strings.NewReader(want), api.WriteOptions{Size: int64(len(want))})
	ok(t, err)
	f, err := os.Open(dir + "/f")
	ok(t, err)
	defer f.Close()
	if got, err := io.ReadAll(f); err != nil || string(got) != want {
		t.Errorf("%q is read, %v", got, err)
	}
}

// The event of a change that a lock already revealed arrives while the kernel requests the size.
func TestLateEventDoesNotShortenRead(t *testing.T) {
	readsAllWhile(t, true, func(cluster nodeClient, _ object.InodeID, heard func() bool) bool {
		cluster.HoldEvents(false)
		return within(20*time.Second, heard)
	})
}

// A remote chmod during the kernel's request for the size is delivered after the reply.
func TestRemoteChmodDoesNotShortenRead(t *testing.T) {
	readsAllWhile(t, false, func(cluster nodeClient, ino object.InodeID, heard func() bool) bool {
		mode := uint32(0o600)
		_, err := cluster.SetAttr(context.Background(), ino, api.SetAttr{Mode: &mode})
		// It is not to be, as long as the answer is not there.
		_ = within(200*time.Millisecond, heard)
		return err == nil
	})
}

// readsAllWhile has others write a file, and reads it under a lock. During the kernel's question
// for the size something happens, which says whether it did. late: the events of the write come
// when that gives them out.
func readsAllWhile(t *testing.T, late bool, during func(cluster nodeClient, ino object.InodeID, heard func() bool) bool) {
	t.Helper()
	cluster := newCluster(t)
	dir, server := mountOn(t, cluster, func(o *fs.Options) { o.CacheTTL = time.Nanosecond })
	bucket, err := cluster.Lookup(t.Context(), object.RootInode, "box")
	ok(t, err)
	ino := cluster.PutRaw(bucket.ID, "f", nil)
	f := openFile(t, dir+"/f")
	ok(t, flockNow(f, unix.LOCK_SH))
	ok(t, flockNow(f, unix.LOCK_UN))
	heard := func() bool { return cluster.Heard() && fs.InvalidationsSent(server) }
	eventually(t, "the events of the start are heard", heard)
	cluster.HoldEvents(late)
	const want = "not empty any more"
	_, _, err = cluster.Write(t.Context(), ino, 0, strings.NewReader(want), api.WriteOptions{Size: int64(len(want))})
	ok(t, err)
	ok(t, flockNow(f, unix.LOCK_SH))
	happened := onNextGetattr(cluster, func() bool { return during(cluster, ino, heard) })
	if got, err := io.ReadAll(f); err != nil || string(got) != want {
		t.Errorf("%q is read, %v", got, err)
	}
	eventually(t, "everything is told", heard)
	if !happened.Load() {
		t.Error("the kernel did not ask for the size: this shows nothing")
	}
}

// onNextGetattr runs do during the next GetAttr request, and records its result.
func onNextGetattr(cluster nodeClient, do func() bool) *atomic.Bool {
	happened := new(atomic.Bool)
	asked := sync.OnceFunc(func() { happened.Store(do()) })
	cluster.SetBefore(func(_ context.Context, op string) error {
		if op == "getattr" {
			asked()
		}
		return nil
	})
	return happened
}

// Prefetched data is not served after a remote write.
func TestPrefetchedBytesAreCurrent(t *testing.T) {
	cluster := newCluster(t)
	cluster.SetBefore(failing("events", object.KindUnavailable))
	dir, _ := mountOn(t, cluster, func(o *fs.Options) { o.CacheTTL = time.Nanosecond })
	bucket, err := cluster.Lookup(t.Context(), object.RootInode, "box")
	ok(t, err)
	const size, piece = 1 << 20, 64 << 10
	ino := cluster.PutRaw(bucket.ID, "f", bytes.Repeat([]byte("a"), size))
	f, err := os.OpenFile(dir+"/f", os.O_RDWR|os.O_APPEND, 0) // past the kernel's pages
	ok(t, err)
	defer f.Close()
	b := make([]byte, piece)
	for range 4 { // enough for a window
		_, err = io.ReadFull(f, b)
		ok(t, err)
	}
	_, _, err = cluster.Write(t.Context(), ino, 0, bytes.NewReader(bytes.Repeat([]byte("b"), size)), api.WriteOptions{Size: size})
	ok(t, err)
	if _, err = io.ReadFull(f, b); err != nil || !bytes.Equal(b, bytes.Repeat([]byte("b"), piece)) {
		t.Errorf("%.10q… is read, %v", b, err)
	}
}
