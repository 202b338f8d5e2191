package nodetest

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/simtest"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// HalfFreeDisk is a disk half of which is free, however full the machine's is: plans go by that.
type HalfFreeDisk struct{ vfs.FS }

func (r HalfFreeDisk) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := r.FS.Usage(op, dir)
	u.TotalBytes, u.FreeBytes = 1<<40, 1<<39
	return u, err
}

// UnsyncedOn returns base with syncs that only take simulated time.
func UnsyncedOn(t testing.TB, base vfs.FS) vfs.FS {
	if !sim.Active(t) {
		return simtest.Unsynced(base, 0)
	}
	return simtest.Unsynced(base, sim.SyncLatency)
}
