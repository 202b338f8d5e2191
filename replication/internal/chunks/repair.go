package chunks

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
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
)

// chunkCounts are the statistics since the node started.
type chunkCounts struct {
	backlog backlog

	corrupt, dropped, compared, scrubbed, scrubbing atomic.Int64

	reportedMissing atomic.Int64 // unidentified chunks reported missing since the last comparison
}

// Status returns the current chunk statistics. It reads only memory.
func (mgr *Manager) Status() types.ChunkStatus {
	c, s := &mgr.Moves.counts, mgr.Copies.Stats()
	missing, self := c.backlog.sum(), placement.NodeID(mgr.Cluster.NodeID)
	out := types.ChunkStatus{UnderReplicated: missing.chunks, Corrupt: c.corrupt.Load(), Lost: missing.lost, Dropped: c.dropped.Load(),
		BytesToGo: missing.bytes, Compared: c.compared.Load(), Repaired: s.Repaired, RepairedBytes: s.Fetched, Failed: s.RepairFailed,
		Scrubbed: c.scrubbed.Load(), Scrubbing: c.scrubbing.Load(), Waiting: s.Waiting + int(c.reportedMissing.Load())}
	state := mgr.Cluster.State()
	if state == nil {
		return out
	}
	for _, l := range state.Layouts {
		each := c.backlog.groupBytes(l.Width)
		for i, g := range l.Groups {
			if g.Next != nil {
				out.MovingGroups++
			}
			for k, id := range g.Holders {
				if i < len(l.Target) && l.Target[i][k] != id {
					out.MovesLeft++
					if l.Target[i][k] == self {
						out.BytesToGo += each
					}
				}
			}
		}
	}
	return out
}

// onMissedChunks requests a comparison because this node missed writes (copies.Options.Compare).
func (mgr *Manager) onMissedChunks(chunks int) {
	mgr.Moves.counts.reportedMissing.Add(int64(chunks))
	mgr.Moves.Compare.Notify()
}

// RunCompare runs CompareOnce at startup, after this node was marked gone or another restarted, and
// hourly.
func (mgr *Manager) RunCompare() {
	mgr.repeat(mgr.Moves.Compare, "comparing chunks", mgr.CompareOnce)
}

// RunDrop runs DropMoved at startup, after a group has moved away, and hourly.
func (mgr *Manager) RunDrop() { mgr.repeat(mgr.Moves.drop, "deleting moved chunks", mgr.DropMoved) }

// repeat runs do at once, about hourly, and on each signal. It retries sooner if work remains.
func (mgr *Manager) repeat(wake <-chan struct{}, activity string, do func(context.Context) (remaining bool, err error)) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-mgr.Background.Context().Done():
			return
		case <-wake:
		case <-timer.C:
		}
		remaining, err := do(mgr.Background.Context())
		mgr.Background.LogFailure(activity, err)
		if remaining || err != nil { // a full disk signals for every chunk that it rejects
			mgr.Background.Sleep(minRetryPause)
		}
		if next := compareInterval/2 + rand.N(compareInterval); remaining || err != nil {
			timer.Reset(retryInterval)
		} else {
			timer.Reset(next)
		}
	}
}

// fetchMissing fetches the live chunks of an owner that this node lacks.
func (mgr *Manager) fetchMissing(ctx context.Context, owner object.PartitionID) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(Fetchers)
	backlog, remaining := &mgr.Moves.counts.backlog, deficit{} // the backlog's lock guards remaining
	err := mgr.eachMissing(gctx, owner, func(c namespace.ChunkRef) {
		g.Go(func() error {
			ok, lost, err := mgr.fetch(gctx, c, mgr.Moves.Repair)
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
	if err := cmp.Or(g.Wait(), err); err != nil {
		return err
	}
	backlog.change(owner, func(l *deficit) { *l = remaining })
	return nil
}

// hasAnySlot reports whether this node stores a chunk group, now or after a move.
func (mgr *Manager) hasAnySlot() bool {
	state, self := mgr.Cluster.State(), placement.NodeID(mgr.Cluster.NodeID)
	if state == nil {
		return false
	}
	for _, l := range state.Layouts {
		for _, g := range l.Groups {
			if HasSlot(g, self) {
				return true
			}
		}
	}
	return false
}

// DropMoved deletes the files of chunks that belong elsewhere, each once a quorum of its replica
// nodes has verified its own copy. remaining reports that some files had to stay.
func (mgr *Manager) DropMoved(ctx context.Context) (remaining bool, err error) {
	if mgr.Cluster.Alone() {
		return false, nil
	}
	owners, err := mgr.Store.Partitions()
	if err != nil {
		return true, err
	}
	for _, owner := range owners {
		var batch []object.ChunkID
		flush := func() error {
			skipped, err := mgr.dropBatch(ctx, owner, batch)
			remaining, batch = remaining || skipped, batch[:0]
			return err
		}
		err := mgr.Store.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
			if mgr.Places.inEveryWidth(id, placement.NodeID(mgr.Cluster.NodeID)) {
				return nil
			}
			if batch = append(batch, id); len(batch) < ownerBatch {
				return nil
			}
			return flush()
		})
		if err == nil {
			err = flush()
		}
		if err != nil {
			return true, err
		}
	}
	return remaining, nil
}

// inEveryWidth reports whether a node has a slot for the chunk in every placement, in which case
// the chunk's scheme does not matter.
func (p *Placement) inEveryWidth(id object.ChunkID, node placement.NodeID) bool {
	for i := range p.ByWidth {
		if l := p.ByWidth[i].Load(); l != nil && !HasSlot(l.Groups[l.Group(id)], node) {
			return false
		}
	}
	return true
}

// dropBatch does the work of DropMoved for chunks of one owner. It leaves chunks that the owner has
// no record of to the orphan audit.
func (mgr *Manager) dropBatch(ctx context.Context, owner object.PartitionID, ids []object.ChunkID) (remaining bool, err error) {
	if len(ids) == 0 {
		return false, nil
	}
	refs, _, err := mgr.lookUpChunks(ctx, owner, ids)
	if err != nil {
		return true, err
	}
	for _, c := range refs {
		site, err := mgr.Places.Locate(c.ID, copies.SchemeOf(c.Scheme))
		if err != nil || site.Shard(placement.NodeID(mgr.Cluster.NodeID)) >= 0 {
			continue
		}
		if err := mgr.Moves.Read.Wait(ctx, max(c.Length, 1)); err != nil {
			return true, err
		}
		_, hasQuorum, err := mgr.Copies.Survey(ctx, FromRef(c))
		if err != nil {
			return true, err
		}
		if hasQuorum {
			hasQuorum, err = mgr.dropOne(ctx, c, site.Since)
		} else {
			mgr.push(ctx, c)
		}
		if err != nil {
			return true, err
		}
		remaining = remaining || !hasQuorum
	}
	return remaining, nil
}

// push sends a moved chunk that lacks a quorum to its replica nodes, because the local copy may be
// the last good one. The next round checks the result.
func (mgr *Manager) push(ctx context.Context, c namespace.ChunkRef) {
	if err := mgr.Moves.Fetch.Wait(ctx, max(c.Length/int64(FromRef(c).Scheme.Data), 1)); err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if err := mgr.Copies.Push(ctx, FromRef(c)); err != nil {
		mgr.Log.Debug("pushing a moved chunk that lacks a quorum failed; keeping the local copy", "chunk", c.ID.String(), "err", err)
	}
}

// dropOne deletes a chunk's file, unless its placement changed after the quorum was verified.
func (mgr *Manager) dropOne(ctx context.Context, c namespace.ChunkRef, since uint64) (dropped bool, err error) {
	mgr.Moves.placementMu.Lock()
	defer mgr.Moves.placementMu.Unlock()
	site, err := mgr.Places.Locate(c.ID, copies.SchemeOf(c.Scheme))
	if err != nil || site.Since != since || site.Shard(placement.NodeID(mgr.Cluster.NodeID)) >= 0 {
		return false, err
	}
	if err := mgr.Copies.DeleteHere(ctx, []object.ChunkID{c.ID}); err != nil {
		return false, err
	}
	mgr.Moves.counts.dropped.Add(1)
	return true, nil
}
