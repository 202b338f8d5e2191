// Package diskspace measures the free space of a node's disks.
package diskspace

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Monitor is safe for concurrent use.
type Monitor struct {
	Background *background.Runner
	Log        *slog.Logger
	Store      *chunk.Store

	FS              vfs.FS
	MetadataPath    string
	MetadataReserve int64

	// The monitor alone sets these flags. The first three are stages of the metadata disk.
	AtReserve     atomic.Bool // less than MetadataReserve is free
	AtHalfReserve atomic.Bool // less than half of it is: local replicas refuse growth if they can
	Exhausted     atomic.Bool // less than LeastRoom is: they refuse it in any case
	NearlyFull    atomic.Bool // some disk is so full that plans avoid the node

	asking singleflight.Group
}

// WatchReserve has a goroutine of its own: nothing slow may come before it.
func (mon *Monitor) WatchReserve() { mon.Background.Every(Interval, mon.CheckReserve) }

// CheckReserve notes whether the metadata's disk is down to its reserve.
func (mon *Monitor) CheckReserve() {
	u, err := mon.FS.Usage(OpRead, mon.MetadataPath)
	if err != nil {
		mon.Background.LogFailure("free space", err)
		return
	}
	// A little more has to be free again than was when it began: leaderships move with it.
	below := func(limit uint64, was bool) bool { return u.FreeBytes < limit || was && u.FreeBytes < limit+limit/8 }
	reserve := uint64(max(mon.MetadataReserve, 0))
	full := below(reserve, mon.AtReserve.Load())
	mon.AtHalfReserve.Store(full && below(reserve/2, mon.AtHalfReserve.Load()))
	mon.Exhausted.Store(full && u.FreeBytes < MinFree)
	switch was := mon.AtReserve.Swap(full); {
	case full && !was:
		mon.Log.Warn("the metadata's disk is nearly full, and nothing new is taken while less than the reserve is free: free some space there", "free", u.FreeBytes, "reserve", reserve, "path", mon.MetadataPath)
	case was && !full:
		mon.Log.Warn("the metadata's disk has room again", "free", u.FreeBytes, "path", mon.MetadataPath)
	}
}

// nearlyFree: one part in so many of a disk has to be free for plans to give a node something new.
const nearlyFree = 20

// WatchNearlyFull has a goroutine of its own: a disk for chunks that hangs shall not hold up checkSpace.
func (mon *Monitor) WatchNearlyFull() { mon.Background.Every(Interval, mon.CheckNearlyFull) }

// CheckNearlyFull notes whether less than a twentieth is free of the metadata's disk, or of those for chunks
// together; then it counts as nearly full for as long as less than a sixteenth is. Who cannot be asked is left out.
func (mon *Monitor) CheckNearlyFull() {
	was := mon.NearlyFull.Load()
	part := uint64(nearlyFree)
	if was {
		part = nearlyFree * 4 / 5
	}
	meta, _ := mon.FS.Usage(OpRead, mon.MetadataPath)
	disks, _ := mon.Store.Usage()
	var chunks vfs.Usage
	for _, d := range disks {
		chunks.FreeBytes, chunks.TotalBytes = chunks.FreeBytes+d.FreeBytes, chunks.TotalBytes+d.TotalBytes
	}
	near := mon.AtReserve.Load() || meta.FreeBytes < meta.TotalBytes/part || chunks.FreeBytes < chunks.TotalBytes/part
	if mon.NearlyFull.Store(near); near != was {
		mon.Log.Warn("a disk of this node became nearly full, or has room again; plans go by it", "nearly full", near, "metadata free", meta.FreeBytes, "chunks free", chunks.FreeBytes)
	}
}

// Interval is how often the disks are measured.
const Interval = time.Second

const OpRead = vfs.Op("space.read")

// MinFree is what Badger and the log need to go on at all, in bytes.
const MinFree = 64 << 20
