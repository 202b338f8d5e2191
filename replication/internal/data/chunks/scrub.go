package chunks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// PackInterval is how often the packs are checked for dead space, which reads no pack.
const PackInterval = time.Second

// Every chunk is read in full once per scrubInterval, at RepairRate/ScrubRateDivisor. At 16 MiB/s
// that covers 10 TB a week.
const (
	scrubInterval    = 7 * 24 * time.Hour
	ScrubRateDivisor = 4
)

const (
	scrubName = "SCRUB.json" // under MetadataPath
	opScrub   = vfs.Op("scrub.mark")
)

// scrubProgress is the persistent position of the scrub. A scrub takes days, so without it a node
// that restarts weekly would never read its last chunks. Losing it costs only time.
type scrubProgress struct {
	Ended int64              `json:"ended"` // Unix time of the last complete scrub; 0 if none
	Next  object.PartitionID `json:"next"`  // the next owner to scrub; 0 if no scrub is running
}

func scrubEvery() time.Duration { return simhook.Size(simhook.ScrubEvery, scrubInterval) }

// untilDue returns the time until the next scrub. The first starts at a time of the week derived
// from the store's ID, which differs between nodes and survives restarts.
func (m scrubProgress) untilDue(store string) time.Duration {
	switch {
	case m.Next != 0:
		return 0
	case m.Ended == 0:
		phase := time.Duration(crc32.ChecksumIEEE([]byte(store))) * time.Second
		return scrubEvery() - (time.Duration(time.Now().UnixNano())+phase)%scrubEvery()
	}
	return min(time.Until(time.Unix(m.Ended, 0).Add(scrubEvery())), scrubEvery()) // the clock may have been wrong
}

func (mgr *Manager) readScrubProgress() (m scrubProgress) {
	b, err := datadir.ReadPrefix(mgr.FS, opScrub, filepath.Join(mgr.MetadataPath, scrubName), 1<<10)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &m)
	}
	mgr.Background.LogFailure("reading the scrub's progress", err)
	return m
}

func (mgr *Manager) writeScrubProgress(m scrubProgress) {
	b, err := json.Marshal(m)
	if err == nil {
		err = vfs.WriteBytes(mgr.FS, opScrub, filepath.Join(mgr.MetadataPath, scrubName), 0o644, b)
	}
	mgr.Background.LogFailure("saving the scrub's progress", err)
}

// ScrubTask scrubs on schedule, and at once when a chunk or the log is found damaged, because such a
// disk is likely to have more damage.
func (mgr *Manager) ScrubTask() jobs.Task {
	progress, counts := mgr.readScrubProgress(), &mgr.Moves.counts
	counts.scrubbed.Store(progress.Ended)
	return jobs.Task{First: progress.untilDue(mgr.StoreID), Every: scrubEvery(), Retry: 24 * time.Hour, Wake: mgr.suspect, Backlog: mgr.toScrub.Load,
		Run: func(ctx context.Context) error {
			from := mgr.readScrubProgress().Next
			if mgr.scrubAll.Swap(false) {
				from = 0
			}
			err := mgr.ScrubChunks(ctx, from)
			if from == 0 { // this scrub's own findings need no other
				mgr.scrubAll.Store(false)
				mgr.suspect.Clear()
			}
			return err
		}}
}

// ScrubChunks verifies this node's chunks, starting with those of the owner from. Damaged
// chunks are quarantined and fetched again by DamageTask or, if its queue overflows, by the
// comparison that follows.
func (mgr *Manager) ScrubChunks(ctx context.Context, from object.PartitionID) (failed error) {
	owners, err := mgr.Store.Partitions()
	if err != nil {
		return err
	}
	slices.Sort(owners)
	counts, started, files, bad := &mgr.Moves.counts, time.Now(), 0, 0
	defer counts.scrubbing.Store(0)
	defer func() {
		if bad > 0 {
			mgr.Moves.Compare.Notify()
		}
	}()
	for i, owner := range owners {
		if owner < from {
			continue
		}
		mgr.toScrub.Store(int64(len(owners) - i))
		counts.scrubbing.Store(int64(max(1, 100*i/len(owners))))
		mgr.writeScrubProgress(scrubProgress{Ended: counts.scrubbed.Load(), Next: owner})
		err := mgr.Store.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
			switch err := mgr.scrubChunk(ctx, id); {
			case err == nil:
				files++
			case ctx.Err() != nil, object.IsKind(err, object.KindNotFound), errors.Is(err, chunk.ErrDiskAway): // deleted meanwhile
			case object.IsKind(err, object.KindCorrupt):
				bad++
			default: // continue with the remaining chunks
				bad++
				mgr.Log.Error("the scrub cannot read a chunk: check this node's disks", "chunk", id, "err", err)
				mgr.repairLater(id)
			}
			return ctx.Err()
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			bad++
			failed = fmt.Errorf("cannot list the chunks of partition %d: check this node's disks: %w", owner, err)
		}
	}
	mgr.toScrub.Store(0)
	ended := time.Now().Unix()
	mgr.writeScrubProgress(scrubProgress{Ended: ended})
	counts.scrubbed.Store(ended)
	mgr.Log.Info("chunk scrub finished", "files", files, "damaged", bad, "took", time.Since(started))
	return failed
}

func (mgr *Manager) scrubChunk(ctx context.Context, id object.ChunkID) error {
	info, err := mgr.Store.Stat(ctx, id)
	if err == nil {
		err = mgr.Moves.Scrub.Wait(ctx, info.Length)
	}
	if err == nil {
		err = mgr.Store.Verify(ctx, id)
	}
	return err
}
