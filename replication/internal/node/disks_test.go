package node_test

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
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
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
func manyChunks(seed int64) []byte { return RandomBytes(seed, 24*64<<10) }

// twoDiskNode returns a stopped node that has box/first on two disks.
func twoDiskNode(t *testing.T) (Config, *failingDisk) {
	t.Helper()
	cfg := NewConfig(t)
	cfg.Partitions = 2
	second := withSecondDisk(&cfg)
	n := OpenNode(t, cfg)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	MustPut(t, n, "first", manyChunks(1))
	CloseAll(t, n)
	return cfg, second
}

func wantSpread(t *testing.T, n *Node, key string, seed int64) {
	t.Helper()
	if !bytes.Equal(MustGet(t, n, key), manyChunks(seed)) {
		t.Fatalf("%s has other content", key)
	}
}

func awaitDisks(t *testing.T, n *Node, want ...string) {
	t.Helper()
	Eventually(t, fmt.Sprint("disks that are ", want), func() error {
		s, err := n.Status(t.Context())
		if err == nil && !slices.EqualFunc(s.Disks, want, func(d replication.Disk, state string) bool { return d.State == state }) {
			err = fmt.Errorf("%+v", s.Disks)
		}
		return err
	})
}

// unmount leaves an empty mount point, and returns a function that mounts the disk again.
func unmount(t *testing.T, dir string) (mount func()) {
	t.Helper()
	Must(t, os.Rename(dir, dir+".away"))
	Must(t, os.MkdirAll(dir, 0o755))
	return func() {
		t.Helper()
		Must(t, os.Remove(dir)) // fails if the node wrote there
		Must(t, os.Rename(dir+".away", dir))
	}
}

func TestEmptyMountPointIsNotTakenForADisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, released := range []bool{false, true} {
			cfg, second := twoDiskNode(t)
			if released { // as the releases left it
				Must(t, os.Remove(filepath.Join(cfg.MetadataPath, disks.InventoryName)))
				for _, dir := range cfg.StoragePaths {
					ident, err := datadir.ReadIdentity(cfg.FS, dir)
					Must(t, err)
					ident.Disk = ""
					Must(t, datadir.WriteIdentity(cfg.FS, dir, ident))
				}
			}
			mountFirst, mountSecond := unmount(t, cfg.StoragePaths[0]), unmount(t, second.dir)
			_, err := Open(t.Context(), cfg)
			if assert.Kind(t, err, object.KindInvalid); !strings.Contains(err.Error(), "mount it") {
				t.Error(err)
			}
			mountFirst()
			CloseAll(t, OpenNode(t, cfg))
			n := OpenNode(t, cfg)
			awaitDisks(t, n, "ok", "missing")
			MustPut(t, n, "meanwhile", manyChunks(2))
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
		Must(t, os.Rename(first, elsewhere))
		Must(t, os.Rename(second.dir, first))
		Must(t, os.Mkdir(second.dir, 0o755))
		cfg.StoragePaths = []string{second.dir, first, elsewhere}
		n := OpenNode(t, cfg)
		awaitDisks(t, n, "ok", "ok", "unused")
		wantSpread(t, n, "first", 1)
		CloseAll(t, n)

		cfg.StoragePaths = append(cfg.StoragePaths, t.TempDir()+"/new")
		n = OpenNode(t, cfg)
		awaitDisks(t, n, "ok", "ok", "unused", "ok")
		CloseAll(t, n)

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
			n := OpenNode(t, cfg)
			second.errno.Store(uintptr(syscall.EROFS))
			wantSpread(t, n, "first", 1)
			MustPut(t, n, "second", manyChunks(2))
			awaitDisks(t, n, "ok", "failed")
			_, err := replication.ChangeDisks(t.Context(), cfg.Config, replication.DiskChange{Drain: second.dir})
			Must(t, err)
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
		n := OpenNode(t, cfg)
		WaitFor(t, "the copy of the failed disk", func() bool {
			return slices.ContainsFunc(n.Parts.DiskSet.List(), func(d replication.Disk) bool { return strings.Contains(d.Problem, "have been copied") })
		})
		unmount(t, first)
		for _, change := range []replication.DiskChange{{Replace: first}, {Drain: second.dir}} {
			_, err := replication.ChangeDisks(t.Context(), cfg.Config, change)
			Must(t, err)
		}
		if got, want := len(StoredChunks(t, first)), len(StoredChunks(t, second.dir)); got < want {
			t.Errorf("the drain left %d of %d chunks", got, want)
		}
	})
}

func TestClusterRepairsAFailedDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var seconds []*failingDisk
		nodes := Members(t, 3, func(_ int, cfg *Config) { seconds = append(seconds, withSecondDisk(cfg)) })
		awaitTolerance := func(want replication.Tolerance) {
			t.Helper()
			Eventually(t, fmt.Sprintf("%+v", want), func() error {
				o, err := nodes[0].View(t.Context())
				if err == nil && (o.Tolerance.Failures != want.Failures || o.Tolerance.WriteFailures != want.Failures || o.Tolerance.Losses != want.Losses) {
					err = fmt.Errorf("%+v", o.Tolerance)
				}
				return err
			})
		}
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		AwaitPlacement(t, nodes[0], 3, nodes...)
		Must(t, PutResent(t, nodes[0], "box", "first", manyChunks(1)))
		AwaitCopies(t, nodes)

		for i, fail := range []func(){
			func() { seconds[0].errno.Store(uintptr(syscall.EIO)) },
			func() { unmount(t, seconds[1].dir) },
			func() {
				CloseAll(t, nodes[2])
				awaitTolerance(replication.Tolerance{Failures: 0, Losses: 1})
				seconds[2].errno.Store(uintptr(syscall.EIO))
				nodes[2] = OpenMember(t, nodes[2].Config)
			},
		} {
			fail()
			awaitDisks(t, nodes[i], "ok", []string{"failed", "missing", "failed"}[i])
			WaitFor(t, "all chunks on the good disk", func() bool { return len(StoredChunks(t, nodes[i].Config.StoragePaths[0])) >= 24 })
			wantSpread(t, nodes[i], "first", 1)
		}
		Must(t, PutResent(t, nodes[0], "box", "second", manyChunks(2)))
		awaitTolerance(replication.Tolerance{Failures: 1, Losses: 2})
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
		change := func(c replication.DiskChange) error {
			_, err := replication.ChangeDisks(t.Context(), cfg.Config, c)
			return err
		}
		assert.Kind(t, change(replication.DiskChange{Drain: first}), object.KindUnavailable)
		n := OpenNode(t, cfg)
		if s, err := n.Status(t.Context()); err != nil || s.Tolerance.Failures+s.Tolerance.WriteFailures+s.Tolerance.Losses != 0 {
			t.Errorf("a single node: %+v, %v", s.Tolerance, err)
		}
		for _, bad := range []replication.DiskChange{{Remove: first}, {Replace: first}, {Add: third + "/absent"}, {Add: first + "/tmp"}, {Add: cfg.MetadataPath + "/wal"}} {
			assert.Kind(t, change(bad), object.KindInvalid)
		}
		Must(t, change(replication.DiskChange{Replace: first, Add: third}))
		Must(t, change(replication.DiskChange{Drain: second.dir}))
		assert.Kind(t, change(replication.DiskChange{Drain: third}), object.KindInvalid)
		CloseAll(t, n)
		Must(t, os.RemoveAll(first))
		Must(t, os.RemoveAll(second.dir))
		n = OpenNode(t, cfg)
		awaitDisks(t, n, "ok")
		wantSpread(t, n, "first", 1)
		CloseAll(t, n)

		// A copy of the metadata does not open the original's added disk.
		copied := cfg
		copied.MetadataPath = t.TempDir() + "/meta"
		copyTree(t, cfg.MetadataPath, copied.MetadataPath)
		_, err := Open(t.Context(), copied)
		assert.Kind(t, err, object.KindInvalid)

		unmount(t, third)
		assert.Kind(t, change(replication.DiskChange{Add: third}), object.KindInvalid)
		Must(t, change(replication.DiskChange{Replace: third}))
		n = OpenNode(t, cfg)
		awaitDisks(t, n, "ok")
		MustPut(t, n, "second", manyChunks(2))
	})
}
