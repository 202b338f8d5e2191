package wal

import (
	"io/fs"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/simtest"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// allocationCounter counts the syncs that follow a write to bytes never written before. It is for
// one goroutine and one segment.
type allocationCounter struct {
	vfs.FS
	written, high, synced int64
	allocatingSyncs       int
}

func (c *allocationCounter) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(op, name, flag, perm)
	if err != nil || op != opOpen {
		return f, err
	}
	return countedFile{f, c}, nil
}

type countedFile struct {
	vfs.File
	c *allocationCounter
}

func (f countedFile) WriteAt(b []byte, off int64) (int, error) {
	f.c.written += int64(len(b))
	f.c.high = max(f.c.high, off+int64(len(b)))
	return f.File.WriteAt(b, off)
}

func (f countedFile) Sync(op vfs.Op) error {
	if f.c.high > f.c.synced {
		f.c.synced = f.c.high
		f.c.allocatingSyncs++
	}
	return f.File.Sync(op)
}

func TestSmallBatchesOverwriteAllocatedBlocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		disk := &allocationCounter{FS: simtest.OS(t, 0)}
		l := mustOpen(t, Options{FS: disk, Dir: t.TempDir(), ManualClean: true})
		defer l.Close()
		const commits = 300
		for i := range uint64(commits) {
			must(t, l.Group(1).StoreLog(entryOf(step{term: 1, size: 4096}, i+1)))
		}
		if disk.allocatingSyncs > 10 {
			t.Errorf("%d of %d syncs had to allocate blocks", disk.allocatingSyncs, commits)
		}

		const large = 1 << 20
		before := disk.written
		for i := range uint64(4) {
			e := entryOf(step{term: 1}, commits+i+1)
			e.Data = make([]byte, large)
			must(t, l.Group(1).StoreLog(e))
		}
		if got := disk.written - before; got > 4*large+4096 {
			t.Errorf("four batches of 1 MiB wrote %d bytes", got)
		}
	})
}

func TestFullDiskDuringPreallocationFailsNoCommit(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	l := mustOpen(t, small(faulty, "/wal"))
	defer l.Close()
	faulty.Set(vfs.WriteOp(opOpen), vfs.Rule{Skip: 1, Times: 1, Err: syscall.ENOSPC, Short: 8})
	must(t, l.Group(1).StoreLog(entryOf(step{term: 1, size: 100}, 1)))
	must(t, l.Group(1).StoreLog(entryOf(step{term: 1, size: 100}, 2)))
	after := mustOpen(t, small(disk.Crash(nil), "/wal"))
	defer after.Close()
	if last, _ := after.Group(1).LastIndex(); last != 2 {
		t.Errorf("the log ends at %d after a power cut, want 2", last)
	}
}

// An entry that was announced may already be at the followers, so its write must not be refused
// as if nothing had happened.
func TestNotifyComesBetweenWriteAndSync(t *testing.T) {
	t.Parallel()
	faulty := vfs.NewFaulty(vfs.NewPowerCut())
	l := mustOpen(t, small(faulty, "/wal"))
	defer l.Close()
	var syncsAtNotify []int
	store := func() error {
		return l.Group(1).StoreLogsNotify([]*raft.Log{entryOf(step{term: 1, size: 100}, 1)}, func() {
			syncsAtNotify = append(syncsAtNotify, faulty.Count(opAppendSync))
		})
	}
	faulty.Set(vfs.WriteOp(opOpen), vfs.Rule{Times: 1, Err: syscall.ENOSPC})
	wantKind(t, store(), object.KindNoSpace)
	must(t, store())
	faulty.Fail(opAppendSync, syscall.ENOSPC)
	wantKind(t, store(), object.KindUnavailable)
	if !slices.Equal(syncsAtNotify, []int{0, 1}) {
		t.Errorf("notified after %v syncs, want 0 and 1", syncsAtNotify)
	}
}
