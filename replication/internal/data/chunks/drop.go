package chunks

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DropTask runs DropMoved at startup, after a group has moved away, and hourly.
func (mgr *Manager) DropTask() jobs.Task { return hourly(mgr.Moves.drop, mgr.DropMoved) }

// DropMoved deletes the files of chunks that belong elsewhere, each once its successor, or a
// quorum of its replica nodes, has verified its own. remaining reports that some files had to stay.
func (mgr *Manager) DropMoved(ctx context.Context) (remaining bool, err error) {
	if mgr.Cluster.Rejoining.Load() { // the plan may bring their groups back
		return true, nil
	}
	due := mgr.Moves.dropsDue.Load()
	defer func() {
		if err == nil {
			mgr.Moves.dropsDone.Store(due)
		}
	}()
	if mgr.Cluster.Alone() {
		return false, nil
	}
	remaining = mgr.hasOldUploads() // they may yet commit chunks that have to be pushed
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
			if mgr.Placement.inEveryWidth(id, placement.NodeID(mgr.Cluster.NodeID)) {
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
	var kept atomic.Bool
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(mgr.fetchers())
	for _, c := range refs {
		g.Go(func() error {
			stays, err := mgr.dropIfSafe(ctx, c)
			if stays {
				kept.Store(true)
			}
			return err
		})
	}
	err = g.Wait()
	return kept.Load() || err != nil, err
}

// dropIfSafe deletes a chunk that belongs elsewhere. stays reports that it had to be kept.
func (mgr *Manager) dropIfSafe(ctx context.Context, c namespace.ChunkRef) (stays bool, err error) {
	site, err := mgr.Placement.Locate(c.ID, copies.SchemeOf(c.Scheme))
	if err != nil || site.Includes(placement.NodeID(mgr.Cluster.NodeID)) {
		return false, nil
	}
	if mgr.isExpectedHere(c.Scheme.Width(), site.Group) && !mgr.NearlyFull() { // else the move waits for space
		return true, nil
	}
	mgr.pacing.working.Add(1)
	defer mgr.pacing.working.Add(-1)
	if err := mgr.Moves.Read.Wait(ctx, max(c.Length, 1)); err != nil {
		return true, err
	}
	if !mgr.Copies.Superseded(ctx, FromRef(c)) {
		_, hasQuorum, err := mgr.Copies.Survey(ctx, FromRef(c))
		if err != nil {
			return true, err
		}
		if !hasQuorum {
			mgr.push(ctx, c)
			return true, nil
		}
	}
	dropped, err := mgr.dropOne(ctx, c, site.Since)
	return !dropped, err
}

// isExpectedHere reports whether a chunk group is on its way back to this node.
func (mgr *Manager) isExpectedHere(width, group int) bool {
	l := mgr.Cluster.State().Layout(width)
	return l != nil && l.Expects(group, placement.NodeID(mgr.Cluster.NodeID))
}

// steadyAfter is how long free space takes to show a move: packs are compacted, and disks measured.
const steadyAfter = 10 * time.Second

// Steady reports whether this node's free space shows the moves up to its adopted epoch.
func (mgr *Manager) Steady() bool {
	m := &mgr.Moves
	return m.dropsDone.Load() == m.dropsDue.Load() && mgr.Cluster.Uptime()-time.Duration(m.changed.Load()) >= steadyAfter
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
		mgr.Log.Debug("pushing a moved chunk that lacks a quorum failed; keeping the local copy",
			"chunk", c.ID.String(), "err", err)
	}
}

// dropOne deletes a chunk's file, unless its placement changed after the quorum was verified.
func (mgr *Manager) dropOne(ctx context.Context, c namespace.ChunkRef, since uint64) (dropped bool, err error) {
	mgr.Moves.placementMu.RLock()
	defer mgr.Moves.placementMu.RUnlock()
	site, err := mgr.Placement.Locate(c.ID, copies.SchemeOf(c.Scheme))
	if err != nil || site.Since != since || site.Includes(placement.NodeID(mgr.Cluster.NodeID)) {
		return false, err
	}
	if err := mgr.Copies.DeleteHere(ctx, []object.ChunkID{c.ID}); err != nil {
		return false, err
	}
	mgr.Moves.counts.dropped.Add(1)
	mgr.Moves.changed.Store(int64(mgr.Cluster.Uptime()))
	return true, nil
}
