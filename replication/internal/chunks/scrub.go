package chunks

import (
	"context"
	"encoding/json"
	"hash/crc32"
	"path/filepath"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/datadir"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// chunkScrubEvery is how often every chunk file is read in full, at a quarter of
// RepairRate: 16 MiB/s are 10 TB in a week.
const (
	chunkScrubEvery = 7 * 24 * time.Hour
	ScrubShare      = 4
)

const (
	scrubName = "SCRUB.json" // under MetadataPath
	opScrub   = vfs.Op("scrub.mark")
)

// scrubMark is how far the scrub of chunks is. A scrub takes days, so it has to outlive the process: else a node that is restarted
// every week never reads its last chunks. A mark that is lost costs time alone.
type scrubMark struct {
	Ended int64              `json:"ended"` // Unix seconds, of the last whole one; 0: there was none
	Next  object.PartitionID `json:"next"`  // the owner whose chunks are next; 0: none is under way
}

// due is how long to wait for the scrub. The first begins at a time of the week that follows from the store's id: another one at
// each node, and the same after a restart.
func (m scrubMark) due(store string) time.Duration {
	switch {
	case m.Next != 0:
		return 0
	case m.Ended == 0:
		phase := time.Duration(crc32.ChecksumIEEE([]byte(store))) * time.Second
		return chunkScrubEvery - (time.Duration(time.Now().UnixNano())+phase)%chunkScrubEvery
	}
	return min(time.Until(time.Unix(m.Ended, 0).Add(chunkScrubEvery)), chunkScrubEvery) // the clock may have been wrong
}

func (mgr *Manager) readScrubMark() (m scrubMark) {
	b, err := datadir.ReadPrefix(mgr.FS, opScrub, filepath.Join(mgr.MetadataPath, scrubName), 1<<10)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &m)
	}
	mgr.Background.LogFailure("reading how far the scrub was", err)
	return m
}

func (mgr *Manager) writeScrubMark(m scrubMark) {
	b, err := json.Marshal(m)
	if err == nil {
		err = vfs.WriteBytes(mgr.FS, opScrub, filepath.Join(mgr.MetadataPath, scrubName), 0o644, b)
	}
	mgr.Background.LogFailure("noting how far the scrub is", err)
}

// RunScrub scrubs when that is due; and at once when a chunk or the log was found damaged: such a disk has more of it.
func (mgr *Manager) RunScrub() {
	mark := mgr.readScrubMark()
	mgr.Moves.counts.scrubbed.Store(mark.Ended)
	wait := time.NewTimer(mark.due(mgr.StoreID))
	defer wait.Stop()
	for from := mark.Next; ; from = 0 {
		select {
		case <-mgr.Background.Context().Done():
			return
		case <-wait.C:
		case <-mgr.suspect:
			from = 0
		}
		mgr.Background.LogFailure("scrub of chunks", mgr.ScrubChunks(mgr.Background.Context(), from))
		if from == 0 {
			select {
			case <-mgr.suspect: // what this scrub has found itself
			default:
			}
		}
		wait.Reset(chunkScrubEvery)
	}
}

// ScrubChunks reads the chunk files of this node, from those of one owner on. What is damaged goes to quarantine,
// and is fetched from the other holders: by the mender, or, where that had too many at
// once, by the comparison that follows.
func (mgr *Manager) ScrubChunks(ctx context.Context, from object.PartitionID) error {
	owners, err := mgr.Store.Partitions()
	if err != nil {
		return err
	}
	slices.Sort(owners)
	counts, began, files, bad := &mgr.Moves.counts, time.Now(), 0, 0
	defer counts.scrubbing.Store(0)
	for i, owner := range owners {
		if owner < from {
			continue
		}
		counts.scrubbing.Store(int64(max(1, 100*i/len(owners))))
		mgr.writeScrubMark(scrubMark{Ended: counts.scrubbed.Load(), Next: owner})
		err := mgr.Store.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
			switch err := mgr.scrubChunk(ctx, id); {
			case err == nil:
				files++
			case ctx.Err() != nil, object.IsKind(err, object.KindNotFound): // deleted meanwhile
			case object.IsKind(err, object.KindCorrupt):
				bad++
			default: // no reason to leave all behind it unread
				bad++
				mgr.Log.Error("the scrub cannot read a chunk: look at this node's disks", "chunk", id, "err", err)
				mgr.repairLater(id)
			}
			return ctx.Err()
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			bad++
			mgr.Log.Error("the scrub cannot list the chunks of a partition: look at this node's disks", "partition", owner, "err", err)
		}
	}
	if bad > 0 {
		mgr.Moves.Compare.Notify()
	}
	ended := time.Now().Unix()
	mgr.writeScrubMark(scrubMark{Ended: ended})
	counts.scrubbed.Store(ended)
	mgr.Log.Info("the scrub of chunks has ended", "files", files, "damaged", bad, "took", time.Since(began))
	return nil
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
