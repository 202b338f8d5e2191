package chunks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A replica node compares its files with the owners' lists of live chunks. It fetches those it
// lacks, and deletes those that have safely moved elsewhere.

const (
	compareInterval = time.Hour
	// retryInterval is how soon unfinished work is retried.
	retryInterval = time.Minute
	// minRetryPause is the shortest pause after unfinished work, even if a run is requested.
	minRetryPause = 5 * time.Second
	// lostIdleFactor is the pause of a node that lacks only lost chunks, as a multiple of the duration
	// of its last comparison.
	lostIdleFactor = 20
)

// onMissedChunks requests a comparison because this node missed writes (copies.Options.Compare).
func (mgr *Manager) onMissedChunks(chunks int) {
	mgr.Moves.counts.reportedMissing.Add(int64(chunks))
	mgr.Moves.Compare.Notify()
}

// CompareTask runs CompareOnce at startup, after a failover, when a node returns or restarts, and
// hourly. A single node has nowhere to fetch from, but learns what it has lost.
func (mgr *Manager) CompareTask() jobs.Task {
	return mgr.compareTask(func(ctx context.Context) (remaining bool, _ error) {
		var measured error
		if jobs.Requested(ctx) { // the operator may know of files that were removed or restored by hand
			measured = mgr.Store.Measure(ctx)
		}
		remaining, err := mgr.CompareOnce(ctx)
		return remaining, errors.Join(err, measured)
	})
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
			every := simhook.Size(simhook.CompareEvery, compareInterval)
			return orphans.PassInterval(every/2+rand.N(every), time.Since(began)), err
		}}
}

// CompareOnce fetches the live chunks that this node lacks. remaining reports that some could not
// be fetched.
func (mgr *Manager) CompareOnce(ctx context.Context) (remaining bool, err error) {
	backlog, reported := &mgr.Moves.counts.backlog, mgr.Moves.counts.reportedMissing.Load()
	if !mgr.hasAnySlot() {
		backlog.reset()
		mgr.Moves.counts.reportedMissing.Add(-reported)
		mgr.Moves.counts.compared.Store(time.Now().Unix())
		return false, nil
	}
	r := mgr.beginRebuild(ctx)
	queue := newRepairQueue()
	var fetching errgroup.Group
	fetching.Go(func() (errs error) { // at once, but the counting does not wait for it: it may take days
		for part, ok := queue.take(); ok; part, ok = queue.take() {
			errs = errors.Join(errs, mgr.fetchMissing(ctx, part, r))
		}
		return errs
	})
	var errs []error
	for id := range mgr.Coord.PartitionIDs(txn.FirstData) {
		if ctx.Err() != nil {
			break
		}
		var found deficit
		margins := map[int]bool{}
		err := mgr.eachMissing(ctx, id, r, func(c namespace.ChunkRef) {
			found.add(c, 1)
			margins[mgr.margin(c)] = true
		})
		if err != nil {
			errs = append(errs, err) // a partition without a leader must not delay the others
			continue
		}
		backlog.change(id, func(l *deficit) { *l = deficit{found.chunks, found.bytes, min(l.lost, found.chunks)} })
		queue.add(id, margins)
	}
	queue.close()
	errs = append(errs, fetching.Wait(), ctx.Err())
	if err := errors.Join(errs...); err != nil {
		return true, err
	}
	mgr.Moves.counts.reportedMissing.Add(-reported)
	mgr.Moves.counts.compared.Store(time.Now().Unix())
	return mgr.endRebuild(r) || backlog.sum().chunks > 0, nil
}

// fetchMissing fetches the live chunks of a part that this node lacks.
func (mgr *Manager) fetchMissing(ctx context.Context, part repairPart, r *rebuild) error {
	owner := part.owner
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(mgr.fetchers())
	backlog, remaining := &mgr.Moves.counts.backlog, deficit{} // the backlog's lock guards remaining
	err := mgr.eachMissing(gctx, owner, r, func(c namespace.ChunkRef) {
		if !part.last && mgr.margin(c) > part.margin {
			return
		}
		g.Go(func() error {
			ok, lost, err := mgr.restore(gctx, c, r)
			if !part.last && (lost || !ok) { // the last part meets it again, and counts it
				return err
			}
			backlog.change(owner, func(l *deficit) {
				if lost {
					remaining.lost++
					l.lost = max(l.lost, remaining.lost)
				}
				if ok {
					l.add(c, -1)
				} else {
					remaining.add(c, 1)
				}
			})
			return err
		})
	})
	if err := cmp.Or(g.Wait(), err); err != nil || !part.last {
		return err
	}
	backlog.change(owner, func(l *deficit) { *l = remaining })
	return nil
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
