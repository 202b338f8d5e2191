package node_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// faultyDir applies rules to the files of one directory, and can take its inodes.
type faultyDir struct {
	vfs.FS
	dir      string
	faulty   *vfs.Faulty
	noInodes atomic.Bool
}

func withFaultyDir(cfg *Config, dir string) *faultyDir {
	f := &faultyDir{FS: cfg.FS, dir: dir, faulty: vfs.NewFaulty(cfg.FS)}
	cfg.FS = f
	return f
}

func (f *faultyDir) of(name string) vfs.FS {
	if strings.HasPrefix(name, f.dir) {
		return f.faulty
	}
	return f.FS
}

func (f *faultyDir) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	return f.of(name).OpenFile(op, name, flag, perm)
}

func (f *faultyDir) Stat(op vfs.Op, name string) (fs.FileInfo, error) {
	return f.of(name).Stat(op, name)
}

func (f *faultyDir) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := f.of(dir).Usage(op, dir)
	if dir == f.dir && f.noInodes.Load() {
		u.TotalInodes, u.FreeInodes = 1<<20, 0
	}
	return u, err
}

// hang blocks the calls of op until resume. They then end with err.
func (f *faultyDir) hang(op vfs.Op, err error) (resume func()) {
	gate := make(chan struct{})
	f.faulty.Set(op, vfs.Rule{Block: gate, Err: err})
	return sync.OnceFunc(func() {
		f.faulty.Clear()
		close(gate)
	})
}

func awaitProblem(t *testing.T, n *Node, text string) {
	t.Helper()
	Eventually(t, text, func() error {
		list := n.Parts.DiskSet.List()
		if !slices.ContainsFunc(list, func(d replication.Disk) bool { return strings.Contains(d.Problem, text) }) {
			return fmt.Errorf("%+v", list)
		}
		return nil
	})
}

func TestHungDiskIsBypassedAndReturns(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		disk := withFaultyDir(&cfg, second.dir)
		n := OpenNode(t, cfg)
		for i, op := range []vfs.Op{vfs.AnyOp, chunk.OpPackSync, vfs.AnyOp} {
			awaitDisks(t, n, "ok", "ok")
			wantSpread(t, n, "first", 1)
			resume, began := disk.hang(op, nil), time.Now()
			defer resume()
			MustPut(t, n, "new", manyChunks(int64(i)))
			wantSpread(t, n, "new", int64(i))
			awaitDisks(t, n, "ok", "failed")
			awaitProblem(t, n, "does not respond")
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("a hang of %q held the node for %v", op, took)
			}
			resume()
		}
		awaitProblem(t, n, "has hung 3 times")
		wantSpread(t, n, "first", 1)
	})
}

func TestHangThatEndsInAnErrorFailsTheDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		disk := withFaultyDir(&cfg, second.dir)
		n := OpenNode(t, cfg)
		resume := disk.hang(chunk.OpPackSync, syscall.EIO)
		defer resume()
		MustPut(t, n, "new", manyChunks(2))
		resume()
		awaitProblem(t, n, syscall.EIO.Error())
		wantSpread(t, n, "first", 1)
	})
}

func TestNodeStopsAndStartsWithAHungDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		disk := withFaultyDir(&cfg, second.dir)
		n := OpenNode(t, cfg)
		resume := disk.hang(vfs.AnyOp, nil)
		defer resume()
		awaitDisks(t, n, "ok", "failed")
		CloseAll(t, n)
		n = OpenNode(t, cfg)
		awaitDisks(t, n, "ok", "failed")
		MustPut(t, n, "new", manyChunks(2))
		resume()
		awaitDisks(t, n, "ok", "ok")
		wantSpread(t, n, "first", 1)
	})
}

func TestDiskWithoutInodesIsFull(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		data, metadata := withFaultyDir(&cfg, cfg.StoragePaths[0]), withFaultyDir(&cfg, cfg.MetadataPath)
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		for _, disk := range []*faultyDir{data, metadata} {
			MustPut(t, n, "old", manyChunks(1))
			disk.noInodes.Store(true)
			WaitFor(t, "a full node", func() bool {
				info := n.Parts.Describe(t.Context())
				return info.NearFull && (info.Full || info.Usage.FreeBytes == 0 && strings.Contains(info.Disks[0].Problem, "inodes"))
			})
			content := string(manyChunks(2))
			_, err := n.Put(t.Context(), "box", "new", strings.NewReader(content), replication.PutOptions{Size: int64(len(content))})
			assert.Kind(t, err, object.KindNoSpace)
			wantSpread(t, n, "old", 1)
			Must(t, n.Delete(t.Context(), "box", "old", replication.Conditions{}))
			disk.noInodes.Store(false)
			WaitFor(t, "free inodes", func() bool { return !n.Parts.Describe(t.Context()).NearFull })
		}
	})
}

func TestNodeStartsAfterAFlippedBitInADiskIdentity(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		path := filepath.Join(second.dir, "STORE.json")
		b, err := os.ReadFile(path)
		Must(t, err)
		b[strings.Index(string(b), `"store"`)+20] ^= 1
		Must(t, os.WriteFile(path, b, 0o644))
		n := OpenNode(t, cfg)
		awaitDisks(t, n, "ok", "ok")
		wantSpread(t, n, "first", 1)
	})
}
