package chunks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A replica node compares its files with the owners' lists of live chunks. It fetches those it
// lacks, and deletes those that have safely moved elsewhere.

const (
	compareInterval, maxCompareInterval = time.Hour, 24 * time.Hour
	// retryInterval is how soon unfinished work is retried.
	retryInterval = time.Minute
	// minRetryPause is the shortest pause after unfinished work, even if a run is requested.
	minRetryPause = 5 * time.Second
	// lostIdleFactor is the pause of a node that lacks only lost chunks, as a multiple of the duration
	// of its last comparison.
	lostIdleFactor = 20
)

// compareFully requests a comparison of all chunks, because some may have vanished from this node.
func (mgr *Manager) compareFully() {
	mgr.watermarks.discard()
	mgr.Moves.Compare.Notify()
}

// compareSoon requests a comparison of the chunks after the watermarks, and brings the next full one
// forward.
func (mgr *Manager) compareSoon() {
	mgr.watermarks.markSuspect()
	mgr.Moves.Compare.Notify()
}

// onLostChunks is copies.Options.Compare.
func (mgr *Manager) onLostChunks(chunks int) {
	mgr.watermarks.discard()
	mgr.onMissedChunks(chunks)
}

// onMissedChunks is copies.Options.CatchUp.
func (mgr *Manager) onMissedChunks(chunks int) {
	mgr.watermarks.markSuspect()
	mgr.Moves.counts.reportedMissing.Add(int64(chunks))
	mgr.Moves.Compare.Notify()
}

// CompareTask compares at startup, after a failover, when a node returns or restarts, and hourly. A
// single node has nowhere to fetch from, but learns what it has lost.
func (mgr *Manager) CompareTask() jobs.Task {
	period := hourlyInterval(0)
	untilFull := func() time.Duration { return mgr.watermarks.untilFull(period, mgr.fullRest()) }
	t := mgr.compareTask(func(ctx context.Context) (remaining bool, err error) {
		var measured error
		if jobs.Requested(ctx) { // the operator may know of files that were removed or restored by hand
			measured = mgr.Store.Measure(ctx)
		} else if untilFull() > 0 {
			return mgr.catchUp(ctx)
		}
		// What the node has missed does not wait for the full comparison, which repeats any error.
		if mgr.watermarks.exist() && !mgr.hasSlotToRebuild() {
			_, _ = mgr.compare(ctx)
		}
		began := time.Now()
		remaining, err = mgr.CompareOnce(ctx)
		period = hourlyInterval(time.Since(began))
		return remaining, errors.Join(err, measured)
	})
	step := t.Step
	t.Step = func(ctx context.Context) (time.Duration, error) {
		next, err := step(ctx)
		return min(next, max(untilFull(), minRetryPause)), err
	}
	return t
}

func (mgr *Manager) compareTask(compare func(context.Context) (remaining bool, err error)) jobs.Task {
	t := hourly(mgr.Moves.Compare, func(ctx context.Context) (bool, error) {
		remaining, err := compare(ctx)
		if lost := mgr.Moves.counts.backlog.sum().lost; err == nil && lost > 0 {
			err = object.Errorf(object.KindCorrupt, "no node has a good copy of %d chunks: 'bucketdb cluster check' names their files", lost)
		} else if cause := mgr.fetchError.Load(); err == nil && remaining && cause != nil {
			err = fmt.Errorf("cannot fetch all missing chunks: %w", *cause)
		}
		return remaining || mgr.isAloneWithLosses(), err // until the files are back, or the objects deleted
	})
	step, rest := t.Step, t.Rest
	t.Step = func(ctx context.Context) (time.Duration, error) {
		began, changed := time.Now(), mgr.Moves.changed.Load()
		next, err := step(ctx)
		// Lost chunks may wait for a gone node for ever, and its return wakes the task.
		if left := mgr.Moves.counts.backlog.sum(); left.lost > 0 && left.chunks == 0 && mgr.Moves.changed.Load() == changed {
			next = max(next, min(lostIdleFactor*time.Since(began), compareInterval))
		}
		return next, err
	}
	t.Rest = func(took time.Duration) time.Duration {
		if mgr.isAloneWithLosses() { // each read of a lost chunk asks again
			return minRetryPause + lostIdleFactor*took
		}
		return rest(took)
	}
	t.Backlog = func() int64 { s := mgr.Status(); return s.UnderReplicated + s.Lost + int64(s.Waiting) }
	return t
}

func (mgr *Manager) isAloneWithLosses() bool {
	return mgr.Cluster.Alone() && mgr.Moves.counts.backlog.sum().lost > 0
}

// hourly returns a task that runs at once, about hourly, and on each signal; sooner if work remains.
func hourly(wake wait.Signal, do func(context.Context) (remaining bool, err error)) jobs.Task {
	var rest time.Duration
	return jobs.Task{Every: retryInterval, Wake: wake, Rest: func(time.Duration) time.Duration { return rest },
		Step: func(ctx context.Context) (time.Duration, error) {
			began := time.Now()
			remaining, err := do(ctx)
			if remaining {
				rest = minRetryPause // a full disk signals for every chunk that it rejects
				return retryInterval, err
			}
			rest = 0
			return hourlyInterval(time.Since(began)), err
		}}
}

// hourlyInterval returns the time until the next pass after one that took some time.
func hourlyInterval(took time.Duration) time.Duration {
	every := simhook.Size(simhook.CompareEvery, compareInterval)
	return orphans.PassInterval(every/2+rand.N(every), took)
}

// hasAnySlot reports whether this node stores a chunk group, now or after a move.
func (mgr *Manager) hasAnySlot() bool {
	self := placement.NodeID(mgr.Cluster.NodeID)
	for width := range mgr.Placement.ByWidth {
		l := mgr.Placement.ByWidth[width].Load()
		if l == nil || l.Epoch == 0 { // a founder's initial placement is no part of the map
			continue
		}
		for _, g := range l.Groups {
			if HasSlot(g, self) {
				return true
			}
		}
	}
	return false
}

// maxDamaged bounds the queue of quarantined chunks. A later read or comparison finds those that do
// not fit.
const maxDamaged = 1024

// OnCorrupt records that a local chunk was quarantined. It does not block.
func (mgr *Manager) OnCorrupt(id object.ChunkID, _ error) {
	mgr.Moves.counts.corrupt.Add(1)
	mgr.distrustMoves()
	mgr.watermarks.distrust(id.Owner) // the queue does not outlast the process
	mgr.ScrubSoon()
	mgr.repairLater(id)
}

// repairLater queues a chunk for DamageTask. It does not block.
func (mgr *Manager) repairLater(id object.ChunkID) {
	select {
	case mgr.damaged <- id:
		mgr.quarantined.Notify()
	default:
	}
}

// DamageTask requests the repair of quarantined chunks. The operation that found the damage, such as a
// scrub or a read served by another node, may have ended.
func (mgr *Manager) DamageTask() jobs.Task {
	return jobs.Task{First: compareInterval, Every: compareInterval, Wake: mgr.quarantined, Run: func(ctx context.Context) (failed error) {
		mgr.SaveWatermarks()
		for range len(mgr.damaged) {
			id := <-mgr.damaged
			failed = cmp.Or(failed, mgr.Coord.InView(ctx, id.Owner, func(v *namespace.View) error {
				c, live, err := v.Chunk(id)
				if live {
					mgr.Copies.Report(FromRef(c))
				}
				return err
			}))
		}
		return failed
	}}
}
