package disks

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Interval is how often the disks are measured.
const Interval = time.Second

// MinFree is the free space that Badger and the WAL need to run at all, in bytes.
const MinFree = 64 << 20

// OpRead labels the measuring of a disk.
const OpRead = vfs.Op("space.read")

// Monitor watches the disks of one node. It is safe for concurrent use.
type Monitor struct {
	Log   *slog.Logger
	Store *chunk.Store

	FS              vfs.FS
	MetadataPath    string
	MetadataReserve int64
	// MetadataSize measures the node's files under MetadataPath.
	MetadataSize func() (int64, error)

	// The monitor alone sets these flags. The first three are stages of the metadata disk.
	AtReserve     atomic.Bool // less than MetadataReserve is free
	AtHalfReserve atomic.Bool // less than half of it: replicas refuse growth if they can
	Exhausted     atomic.Bool // less than MinFree: replicas refuse growth in any case
	NearlyFull    atomic.Bool // some disk is so full that placement avoids the node
	// OutOfInodes means that a lack of inodes is a cause of AtReserve. Their reserve has the same stages.
	OutOfInodes atomic.Bool
	// MetadataNearlyFull means that the metadata disk is a cause of NearlyFull.
	MetadataNearlyFull atomic.Bool

	freePercent   atomic.Uint32
	inFlight      singleflight.Group
	metadataBytes atomic.Int64
	// Remeasure has the chunks measured again soon, because a disk has come, gone or filled up.
	Remeasure wait.Signal
}

// Tasks measure the disks. They are apart, so that a hung chunk disk cannot delay CheckReserve.
func (mon *Monitor) Tasks() []jobs.Task {
	return []jobs.Task{
		{First: Interval, Every: Interval, Run: func(context.Context) error { return mon.CheckReserve() }},
		{First: Interval, Every: Interval, Run: func(context.Context) error { mon.CheckNearlyFull(); return nil }},
		{Every: metadataInterval, Run: mon.measureMetadata},
		{Every: minChunksInterval, Retry: metadataInterval, MaxRetry: time.Hour, Wake: mon.Remeasure, Step: mon.measureChunks,
			Rest: func(time.Duration) time.Duration { return metadataInterval }},
	}
}

// CheckReserve measures the metadata disk and updates its flags.
func (mon *Monitor) CheckReserve() error {
	u, err := mon.FS.Usage(OpRead, mon.MetadataPath)
	if err != nil {
		return fmt.Errorf("cannot measure the free space: %w", err)
	}
	// The hysteresis keeps leaderships from flapping.
	raised := func(limit uint64, was *atomic.Bool) uint64 {
		if was.Load() {
			return limit + limit/8
		}
		return limit
	}
	reserve, inodes := uint64(max(mon.MetadataReserve, 0)), inodeReserve(u)
	outOfInodes := u.LacksInodes(raised(inodes, &mon.OutOfInodes))
	outOfBytes := u.FreeBytes < raised(reserve, &mon.AtReserve)
	full := outOfBytes || outOfInodes
	mon.OutOfInodes.Store(outOfInodes)
	mon.AtHalfReserve.Store(u.FreeBytes < raised(reserve/2, &mon.AtHalfReserve) || u.LacksInodes(raised(inodes/2, &mon.AtHalfReserve)))
	mon.Exhausted.Store(outOfBytes && u.FreeBytes < MinFree || u.LacksInodes(inodes/8))
	was := mon.AtReserve.Swap(full)
	if was != full {
		mon.Remeasure.Notify() // the chunk store's cache gives its space back, or takes it again
	}
	switch {
	case outOfInodes && !was:
		mon.Log.Warn("the metadata disk is nearly out of inodes; new data is refused: delete other files there",
			"free", u.FreeInodes, "reserve", inodes, "path", mon.MetadataPath)
	case full && !was:
		mon.Log.Warn("the metadata disk is nearly full; new data is refused while less than the reserve is free: "+
			"free some space there", "free", u.FreeBytes, "reserve", reserve, "path", mon.MetadataPath)
	case was && !full:
		mon.Log.Warn("the metadata disk has free space again", "free", u.FreeBytes, "path", mon.MetadataPath)
	}
	return nil
}

// inodeReserve is how many inodes the metadata disk keeps free. Its lower bound exceeds what the
// metadata store releases in an emergency, so that the disk still counts as full then.
func inodeReserve(u vfs.Usage) uint64 { return min(max(u.TotalInodes/NearlyFullDivisor, 32), 1024) }

// NearlyFullDivisor gives the free share of a disk below which its node is nearly full.
const NearlyFullDivisor = 20

// CheckNearlyFull sets NearlyFull when less than 1/20 of the metadata disk, or of the chunk disks
// together, is free, and clears it at 1/16. It ignores disks that cannot be measured.
func (mon *Monitor) CheckNearlyFull() {
	was := mon.NearlyFull.Load()
	divisor := uint64(NearlyFullDivisor)
	if was {
		divisor = NearlyFullDivisor * 4 / 5
	}
	meta, _ := mon.FS.Usage(OpRead, mon.MetadataPath)
	disks, _ := mon.Store.Usage()
	var chunks vfs.Usage
	for _, d := range pools(disks) {
		chunks.FreeBytes, chunks.TotalBytes = chunks.FreeBytes+d.FreeBytes, chunks.TotalBytes+d.TotalBytes
	}
	beyondReserve := meta.FreeBytes - min(meta.FreeBytes, uint64(max(mon.MetadataReserve, 0)))
	mon.freePercent.Store(min(percent(beyondReserve, meta.TotalBytes), percent(chunks.FreeBytes, chunks.TotalBytes)))
	mon.MetadataNearlyFull.Store(mon.AtReserve.Load() || meta.FreeBytes < meta.TotalBytes/divisor)
	near := mon.MetadataNearlyFull.Load() || chunks.FreeBytes < chunks.TotalBytes/divisor
	if mon.NearlyFull.Store(near); near != was {
		mon.Log.Warn("a disk of this node became nearly full or has free space again; placement takes that into account",
			"nearly full", near, "metadata free", meta.FreeBytes, "chunks free", chunks.FreeBytes)
	}
}

// FreePercent returns the free share of the metadata disk beyond its reserve, or of the chunk disks
// together, whichever is less.
func (mon *Monitor) FreePercent() uint8 { return uint8(mon.freePercent.Load()) }

func percent(part, whole uint64) uint32 { return uint32(min(part/max(whole/100, 1), 100)) }
