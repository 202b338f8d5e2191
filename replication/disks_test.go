package replication

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// failingDisk makes one directory read-only (EROFS), or fail altogether (any other errno).
type failingDisk struct {
	vfs.FS
	dir   string
	errno atomic.Uintptr
}

func (f *failingDisk) check(name string, writes bool) error {
	if errno := syscall.Errno(f.errno.Load()); errno != 0 && strings.HasPrefix(name, f.dir) && (writes || errno != syscall.EROFS) {
		return &fs.PathError{Op: "test", Path: name, Err: errno}
	}
	return nil
}

func unless[T any](err error, call func() (T, error)) (zero T, _ error) {
	if err != nil {
		return zero, err
	}
	return call()
}

func (f *failingDisk) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	return unless(f.check(name, flag != os.O_RDONLY), func() (vfs.File, error) { return f.FS.OpenFile(op, name, flag, perm) })
}

func (f *failingDisk) Lock(op vfs.Op, name string) (io.Closer, error) {
	return unless(f.check(name, true), func() (io.Closer, error) { return f.FS.Lock(op, name) })
}

func (f *failingDisk) Stat(op vfs.Op, name string) (fs.FileInfo, error) {
	return unless(f.check(name, false), func() (fs.FileInfo, error) { return f.FS.Stat(op, name) })
}

func (f *failingDisk) ReadDir(op vfs.Op, name string) ([]fs.DirEntry, error) {
	return unless(f.check(name, false), func() ([]fs.DirEntry, error) { return f.FS.ReadDir(op, name) })
}

func (f *failingDisk) Remove(op vfs.Op, name string) error {
	if err := f.check(name, true); err != nil {
		return err
	}
	return f.FS.Remove(op, name)
}

func withSecondDisk(cfg *Config) *failingDisk {
	second := &failingDisk{FS: cfg.FS, dir: filepath.Join(filepath.Dir(cfg.MetadataPath), "second")}
	cfg.FS, cfg.StoragePaths = second, append(cfg.StoragePaths, second.dir)
	return second
}

// manyChunks is content of 24 chunks, so that each of two disks gets some.
func manyChunks(seed int64) []byte { return randomBytes(seed, 24*64<<10) }

// twoDiskNode returns a stopped node that has box/first on two disks.
func twoDiskNode(t *testing.T) (Config, *failingDisk) {
	t.Helper()
	cfg := testConfig(t)
	cfg.Partitions = 2
	second := withSecondDisk(&cfg)
	n := openNode(t, cfg)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	must(t, err)
	mustPut(t, n, "first", manyChunks(1))
	closeAll(t, n)
	return cfg, second
}

func wantSpread(t *testing.T, n *Node, key string, seed int64) {
	t.Helper()
	if !bytes.Equal(mustGet(t, n, key), manyChunks(seed)) {
		t.Fatalf("%s has other content", key)
	}
}

func awaitDisks(t *testing.T, n *Node, want ...string) {
	t.Helper()
	eventually(t, fmt.Sprint("disks that are ", want), func() error {
		s, err := n.Status(t.Context())
		if err == nil && !slices.EqualFunc(s.Disks, want, func(d Disk, state string) bool { return d.State == state }) {
			err = fmt.Errorf("%+v", s.Disks)
		}
		return err
	})
}

// unmount leaves an empty mount point, and returns a function that mounts the disk again.
func unmount(t *testing.T, dir string) (mount func()) {
	t.Helper()
	must(t, os.Rename(dir, dir+".away"))
	must(t, os.MkdirAll(dir, 0o755))
	return func() {
		t.Helper()
		must(t, os.Remove(dir)) // fails if the node wrote there
		must(t, os.Rename(dir+".away", dir))
	}
}

func TestEmptyMountPointIsNotTakenForADisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, released := range []bool{false, true} {
			cfg, second := twoDiskNode(t)
			if released { // as the releases left it
				must(t, os.Remove(filepath.Join(cfg.MetadataPath, disks.InventoryName)))
				for _, dir := range cfg.StoragePaths {
					ident, err := datadir.ReadIdentity(cfg.FS, dir)
					must(t, err)
					ident.Disk = ""
					must(t, datadir.WriteIdentity(cfg.FS, dir, ident))
				}
			}
			mountFirst, mountSecond := unmount(t, cfg.StoragePaths[0]), unmount(t, second.dir)
			_, err := Open(t.Context(), cfg)
			if assert.Kind(t, err, object.KindInvalid); !strings.Contains(err.Error(), "mount it") {
				t.Error(err)
			}
			mountFirst()
			closeAll(t, openNode(t, cfg))
			n := openNode(t, cfg)
			awaitDisks(t, n, "ok", "missing")
			mustPut(t, n, "meanwhile", manyChunks(2))
			mountSecond()
			awaitDisks(t, n, "ok", "ok")
			wantSpread(t, n, "first", 1)
			wantSpread(t, n, "meanwhile", 2)
		}
	})
}

func TestDisksAreKnownByIdentity(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		first, elsewhere := cfg.StoragePaths[0], t.TempDir()+"/disk"
		must(t, os.Rename(first, elsewhere))
		must(t, os.Rename(second.dir, first))
		must(t, os.Mkdir(second.dir, 0o755))
		cfg.StoragePaths = []string{second.dir, first, elsewhere}
		n := openNode(t, cfg)
		awaitDisks(t, n, "ok", "ok", "unused")
		wantSpread(t, n, "first", 1)
		closeAll(t, n)

		cfg.StoragePaths = append(cfg.StoragePaths, t.TempDir()+"/new")
		n = openNode(t, cfg)
		awaitDisks(t, n, "ok", "ok", "unused", "ok")
		closeAll(t, n)

		copyTree(t, first, second.dir)
		_, err := Open(t.Context(), cfg)
		if assert.Kind(t, err, object.KindInvalid); !strings.Contains(err.Error(), "same disk") {
			t.Error(err)
		}
	})
}

func TestNodeServesWithAReadOnlyDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, atStart := range []bool{true, false} {
			cfg, second := twoDiskNode(t)
			slices.Reverse(cfg.StoragePaths)
			if atStart {
				second.errno.Store(uintptr(syscall.EROFS))
			}
			n := openNode(t, cfg)
			second.errno.Store(uintptr(syscall.EROFS))
			wantSpread(t, n, "first", 1)
			mustPut(t, n, "second", manyChunks(2))
			awaitDisks(t, n, "ok", "failed")
			_, err := ChangeDisks(t.Context(), cfg, DiskChange{Drain: second.dir})
			must(t, err)
			awaitDisks(t, n, "ok")
			wantSpread(t, n, "first", 1)
			wantSpread(t, n, "second", 2)
		}
	})
}

// The disk that took a failed disk's chunks may be lost before the operator drains the failed one.
func TestDrainDoesNotTrustAnEarlierCopy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		first := cfg.StoragePaths[0]
		second.errno.Store(uintptr(syscall.EROFS))
		n := openNode(t, cfg)
		waitFor(t, "the copy of the failed disk", func() bool {
			return slices.ContainsFunc(n.diskSet.List(), func(d Disk) bool { return strings.Contains(d.Problem, "have been copied") })
		})
		unmount(t, first)
		for _, change := range []DiskChange{{Replace: first}, {Drain: second.dir}} {
			_, err := ChangeDisks(t.Context(), cfg, change)
			must(t, err)
		}
		if got, want := len(storedChunks(t, first)), len(storedChunks(t, second.dir)); got < want {
			t.Errorf("the drain left %d of %d chunks", got, want)
		}
	})
}

func TestClusterRepairsAFailedDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var seconds []*failingDisk
		nodes := members(t, 3, func(_ int, cfg *Config) { seconds = append(seconds, withSecondDisk(cfg)) })
		awaitTolerance := func(want Tolerance) {
			t.Helper()
			eventually(t, fmt.Sprintf("%+v", want), func() error {
				o, err := nodes[0].View(t.Context())
				if err == nil && o.Tolerance != want {
					err = fmt.Errorf("%+v", o.Tolerance)
				}
				return err
			})
		}
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		must(t, err)
		settled(t, nodes[0])
		placed(t, nodes[0], 3, nodes...)
		must(t, putAgain(t, nodes[0], "box", "first", manyChunks(1)))
		complete(t, nodes)

		for i, fail := range []func(){
			func() { seconds[0].errno.Store(uintptr(syscall.EIO)) },
			func() { unmount(t, seconds[1].dir) },
			func() {
				closeAll(t, nodes[2])
				awaitTolerance(Tolerance{Failures: 0, Losses: 1})
				seconds[2].errno.Store(uintptr(syscall.EIO))
				nodes[2] = openMember(t, nodes[2].cfg)
			},
		} {
			fail()
			awaitDisks(t, nodes[i], "ok", []string{"failed", "missing", "failed"}[i])
			waitFor(t, "all chunks on the good disk", func() bool { return len(storedChunks(t, nodes[i].cfg.StoragePaths[0])) >= 24 })
			wantSpread(t, nodes[i], "first", 1)
		}
		must(t, putAgain(t, nodes[0], "box", "second", manyChunks(2)))
		awaitTolerance(Tolerance{Failures: 1, Losses: 2})
		o, err := nodes[0].View(t.Context())
		if err != nil || o.Nodes[0].FailedDisks != 1 || len(o.Disks) < 2 {
			t.Errorf("%+v, %v", o, err)
		}
	})
}

func TestDisksAreAddedDrainedAndReplaced(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		first, third := cfg.StoragePaths[0], t.TempDir()
		change := func(c DiskChange) error {
			_, err := ChangeDisks(t.Context(), cfg, c)
			return err
		}
		assert.Kind(t, change(DiskChange{Drain: first}), object.KindUnavailable)
		n := openNode(t, cfg)
		if s, err := n.Status(t.Context()); err != nil || s.Tolerance != (Tolerance{}) {
			t.Errorf("a single node: %+v, %v", s.Tolerance, err)
		}
		for _, bad := range []DiskChange{{Remove: first}, {Replace: first}, {Add: third + "/absent"}, {Add: first + "/tmp"}, {Add: cfg.MetadataPath + "/wal"}} {
			assert.Kind(t, change(bad), object.KindInvalid)
		}
		must(t, change(DiskChange{Replace: first, Add: third}))
		must(t, change(DiskChange{Drain: second.dir}))
		assert.Kind(t, change(DiskChange{Drain: third}), object.KindInvalid)
		closeAll(t, n)
		must(t, os.RemoveAll(first))
		must(t, os.RemoveAll(second.dir))
		n = openNode(t, cfg)
		awaitDisks(t, n, "ok")
		wantSpread(t, n, "first", 1)
		closeAll(t, n)

		// A copy of the metadata does not open the original's added disk.
		copied := cfg
		copied.MetadataPath = t.TempDir() + "/meta"
		copyTree(t, cfg.MetadataPath, copied.MetadataPath)
		_, err := Open(t.Context(), copied)
		assert.Kind(t, err, object.KindInvalid)

		unmount(t, third)
		assert.Kind(t, change(DiskChange{Add: third}), object.KindInvalid)
		must(t, change(DiskChange{Replace: third}))
		n = openNode(t, cfg)
		awaitDisks(t, n, "ok")
		mustPut(t, n, "second", manyChunks(2))
	})
}
