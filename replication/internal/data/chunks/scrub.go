package chunks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// PackInterval is how often the packs are checked for dead space, which reads no pack.
const PackInterval = time.Second

// Every chunk is read in full once per scrubInterval. A scrub reads at RepairRate/ScrubRateDivisor,
// or as fast as it must to end after scrubDuration. Without clients it speeds up as repairs do.
const (
	scrubInterval    = 7 * 24 * time.Hour
	scrubDuration    = 6 * 24 * time.Hour
	ScrubRateDivisor = 4
)

// ScrubTask scrubs on schedule, and at once when a chunk or the log is found damaged, because such a
// disk is likely to have more damage.
func (mgr *Manager) ScrubTask() jobs.Task {
	return jobs.Task{First: mgr.loadScrubProgress().untilDue(mgr.StoreID), Every: scrubEvery(), Retry: 24 * time.Hour,
		Wake: mgr.suspect, Backlog: mgr.toScrub.Load,
		Step: func(ctx context.Context) (time.Duration, error) {
			resume := mgr.scrubState.get().Disks != nil
			if !resume {
				mgr.scrubAll.Store(false)
			}
			err := mgr.ScrubChunks(ctx, resume)
			if !resume && ctx.Err() == nil { // this scrub's own findings need no other
				mgr.scrubAll.Store(false)
				mgr.suspect.Clear()
			}
			switch {
			case err != nil:
				return 0, err
			case mgr.scrubAll.Load(): // the part before the interruption has to be read again
				return jobs.Now, nil
			}
			return max(mgr.scrubState.get().untilDue(mgr.StoreID), scrubEvery()/7), nil
		}}
}

// scrubRun is the scrub of all disks that this process is running.
type scrubRun struct {
	*Manager
	total          int64 // bytes
	sound, damaged atomic.Int64

	mu   sync.Mutex       // guards left
	left map[string]int64 // the sizes of the disks that are not done
}

// ScrubChunks verifies this node's chunks on all disks at once, from the start or from where an
// interrupted scrub has ended. Damaged chunks are quarantined and fetched again by DamageTask or, if
// its queue overflows, by the comparison that follows.
func (mgr *Manager) ScrubChunks(ctx context.Context, resume bool) error {
	mgr.scrubState.running.Lock()
	defer mgr.scrubState.running.Unlock()
	search, started := mgr.Store.BeginSearch(), time.Now()
	progress := mgr.scrubState.change(func(m *scrubProgress) {
		if !resume || m.Disks == nil {
			m.Next, m.Began, m.Disks = 1, started.Unix(), map[string]diskProgress{}
		}
	})
	mgr.saveScrubProgress()
	defer mgr.saveScrubProgress()
	mgr.Moves.counts.scrubbing.Store(1)
	defer mgr.Moves.counts.scrubbing.Store(0)
	defer mgr.changePacing(func(p *pacing) { p.scrubNeeds = 0 })
	mgr.Background.LogFailure("looking for missing files before the scrub", mgr.Store.Measure(ctx))
	run := &scrubRun{Manager: mgr, left: mgr.Store.DiskSizes()}
	err := run.allDisks(ctx, progress.Disks)
	if run.damaged.Load() > 0 || err != nil && ctx.Err() == nil {
		mgr.compareFully()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	complete := err == nil && search.Incomplete() == nil
	mgr.toScrub.Store(0)
	mgr.scrubState.change(func(m *scrubProgress) {
		m.Ended, m.Next, m.Disks = time.Now().Unix(), 0, nil
		if complete {
			m.Verified = m.Began
		}
	})
	mgr.Log.Info("chunk scrub finished", "files", run.sound.Load(), "damaged", run.damaged.Load(), "took", time.Since(started))
	return err
}

func (run *scrubRun) allDisks(ctx context.Context, progress map[string]diskProgress) error {
	var read int64
	for dir, size := range run.left {
		at := progress[cmp.Or(run.DiskID(dir), dir)]
		run.total, read = run.total+size, read+at.Bytes
		if at.Done {
			delete(run.left, dir)
		}
	}
	run.toScrub.Store(max(run.total-read, 0))
	disks := maps.Clone(run.left)
	run.setPace("")
	results := make(chan error, len(disks))
	for dir := range disks {
		go func() { results <- run.disk(ctx, dir, progress) }()
	}
	var errs error
	for range disks {
		errs = errors.Join(errs, <-results)
	}
	return errs
}

// setPace takes a disk that is done out of the rate. The others share it equally, so each gets what
// the largest needs.
func (run *scrubRun) setPace(done string) {
	run.mu.Lock()
	defer run.mu.Unlock()
	delete(run.left, done)
	var largest int64
	for _, size := range run.left {
		largest = max(largest, size)
	}
	needs := largest / int64(scrubDuration/time.Second) * int64(len(run.left))
	run.changePacing(func(p *pacing) { p.scrubNeeds = max(needs, 1) })
}

func (run *scrubRun) disk(ctx context.Context, dir string, progress map[string]diskProgress) error {
	defer run.setPace(dir)
	id := cmp.Or(run.DiskID(dir), dir)
	at := progress[id]
	file, _ := object.ParseChunkID(at.File) // or else it begins with the first
	err := run.Store.Scrub(ctx, dir, chunk.ScrubCursor{File: file, Pack: at.Pack}, chunk.Scrubber{
		Pace: func(ctx context.Context, bytes int64) error {
			at.Bytes += bytes
			left := run.toScrub.Add(-min(bytes, max(run.toScrub.Load(), 0)))
			run.Moves.counts.scrubbing.Store(min(max(100-100*left/max(run.total, 1), 1), 99))
			return run.Moves.Scrub.Wait(ctx, bytes)
		},
		Verified: run.record,
		Reached: func(c chunk.ScrubCursor) {
			at.File, at.Pack = c.File.String(), c.Pack
			if run.scrubState.setDisk(id, at) {
				run.saveScrubProgress()
			}
		},
	})
	if err != nil {
		return fmt.Errorf("cannot read all of %s: check the disk: %w", dir, err)
	}
	run.scrubState.setDisk(id, diskProgress{Bytes: at.Bytes, Done: true})
	return nil
}

// record counts a chunk, and has one that cannot be read replaced.
func (run *scrubRun) record(id object.ChunkID, err error) {
	switch {
	case err == nil:
		run.sound.Add(1)
	case object.IsKind(err, object.KindNotFound), errors.Is(err, chunk.ErrDiskAway): // deleted meanwhile
	case object.IsKind(err, object.KindCorrupt):
		run.damaged.Add(1)
	default:
		run.damaged.Add(1)
		run.Log.Error("the scrub cannot read a chunk: check this node's disks", "chunk", id, "err", err)
		run.repairLater(id)
	}
}
