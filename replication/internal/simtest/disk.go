// Package simtest has what the simulations of single subsystems need beyond package sim: a disk of
// real files, and a listener that cuts connections at an exact byte.
package simtest

import (
	"io/fs"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// OS returns the real filesystem, for tests that copy or damage files with package os. In a
// simulation a sync only takes simulated time, since a copy of a file is the same without it.
// Elsewhere, as in benchmarks, syncs are real.
func OS(t testing.TB, syncLatency time.Duration) vfs.FS {
	if !sim.Active(t) {
		return vfs.OS()
	}
	return Unsynced(vfs.OS(), syncLatency)
}

// Unsynced returns base with syncs that only take time, for a test that does not cut the power.
func Unsynced(base vfs.FS, syncLatency time.Duration) vfs.FS { return unsyncedFS{base, syncLatency} }

type unsyncedFS struct {
	vfs.FS
	latency time.Duration
}

func (f unsyncedFS) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(op, name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{file, f.latency}, nil
}

func (f unsyncedFS) SyncDir(op vfs.Op, name string) error {
	time.Sleep(f.latency)
	_, err := f.Stat(op, name)
	return err
}

type unsyncedFile struct {
	vfs.File
	latency time.Duration
}

func (f unsyncedFile) Sync(vfs.Op) error {
	time.Sleep(f.latency)
	_, err := f.Stat() // a sync of a closed file fails
	return err
}
