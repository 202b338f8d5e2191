package nodetest

import (
	"io/fs"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// HalfFreeDisk is a disk half of which is free, however full the machine's is: plans go by that.
type HalfFreeDisk struct{ vfs.FS }

func (r HalfFreeDisk) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := r.FS.Usage(op, dir)
	u.TotalBytes, u.FreeBytes = 1<<40, 1<<39
	return u, err
}

// unsynced is the disk of a test that neither cuts the power nor has a call fail: what a process
// left is there for the next one. A sync only takes simulated time, so that the clock advances
// with each change.
type unsynced struct {
	vfs.FS
	latency time.Duration
}

func (u unsynced) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := u.FS.OpenFile(op, name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f, u.latency}, nil
}

func (u unsynced) SyncDir(op vfs.Op, name string) error {
	time.Sleep(u.latency)
	_, err := u.Stat(op, name)
	return err
}

// UnsyncedOn returns base with syncs that only take simulated time.
func UnsyncedOn(t testing.TB, base vfs.FS) vfs.FS {
	if !sim.Active(t) {
		return unsynced{FS: base}
	}
	return unsynced{base, sim.SyncLatency}
}

type unsyncedFile struct {
	vfs.File
	latency time.Duration
}

func (f unsyncedFile) Sync(vfs.Op) error {
	time.Sleep(f.latency)
	_, err := f.Stat()
	return err
}
