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

// A holder compares its files with the owners' lists of live chunks: what it lacks it
// fetches, what belongs elsewhere by now, and is there, it drops.

const (
	compareEvery = time.Hour
	// againAfter is how soon what came to nothing is tried again.
	againAfter = time.Minute
	// restAfter is between such a try and the next one, however urgently that is asked for.
	restAfter = 5 * time.Second
)

// chunkCounts are kept while the node runs.
type chunkCounts struct {
	backlog backlog

	corrupt, dropped, compared, scrubbed, scrubbing atomic.Int64

	behind atomic.Int64 // chunks that this node was said to lack since it last compared, nobody said which
}

// Status is the state of now. It costs a look at the map that is in memory.
func (mgr *Manager) Status() types.ChunkStatus {
	c, s := &mgr.Moves.counts, mgr.Copies.Stats()
	lacks, self := c.backlog.sum(), placement.NodeID(mgr.Cluster.NodeID)
	out := types.ChunkStatus{UnderReplicated: lacks.chunks, Corrupt: c.corrupt.Load(), Lost: lacks.lost, Dropped: c.dropped.Load(),
		BytesToGo: lacks.bytes, Compared: c.compared.Load(), Repaired: s.Repaired, RepairedBytes: s.Fetched, Failed: s.RepairFailed,
		Scrubbed: c.scrubbed.Load(), Scrubbing: c.scrubbing.Load(), Waiting: s.Waiting + int(c.behind.Load())}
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

// fellBehind is copies.Options.Compare.
func (mgr *Manager) fellBehind(chunks int) {
	mgr.Moves.counts.behind.Add(int64(chunks))
	mgr.Moves.Compare.Notify()
}

// RunCompare compares after the start, when this node was away or another one has started anew, and hourly.
func (mgr *Manager) RunCompare() {
	mgr.repeat(mgr.Moves.Compare, "comparison of chunks", mgr.CompareOnce)
}

// RunDrop drops after the start, when a group has left, and hourly.
func (mgr *Manager) RunDrop() { mgr.repeat(mgr.Moves.drop, "chunks that moved away", mgr.DropMoved) }

// repeat does something at once, hourly, and when there is a token for it; soon
// again, when something is left to do.
func (mgr *Manager) repeat(now <-chan struct{}, what string, do func(context.Context) (left bool, err error)) {
	wait := time.NewTimer(0)
	defer wait.Stop()
	for {
		select {
		case <-mgr.Background.Context().Done():
			return
		case <-now:
		case <-wait.C:
		}
		left, err := do(mgr.Background.Context())
		mgr.Background.LogFailure(what, err)
		if left || err != nil { // a full disk asks for it with each chunk that it cannot take
			mgr.Background.Sleep(restAfter)
		}
		if next := compareEvery/2 + rand.N(compareEvery); left || err != nil {
			wait.Reset(againAfter)
		} else {
			wait.Reset(next)
		}
	}
}

// fetchMissing fetches what this node lacks of an owner's live chunks.
func (mgr *Manager) fetchMissing(ctx context.Context, owner object.PartitionID) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(Fetchers)
	backlog, left := &mgr.Moves.counts.backlog, lack{} // left is under the backlog's lock
	err := mgr.eachMissing(gctx, owner, func(c namespace.ChunkRef) {
		g.Go(func() error {
			ok, lost, err := mgr.fetch(gctx, c, mgr.Moves.Repair)
			backlog.change(owner, func(l *lack) {
				if lost {
					left.lost++
					l.lost = max(l.lost, left.lost)
				}
				if ok {
					l.add(c, -1)
				} else {
					left.add(c, 1)
				}
			})
			return err
		})
	})
	if err := cmp.Or(g.Wait(), err); err != nil {
		return err
	}
	backlog.change(owner, func(l *lack) { *l = left })
	return nil
}

// holdsAny reports whether this node holds a chunk group, or is to.
func (mgr *Manager) holdsAny() bool {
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

// DropMoved drops the files of chunks that belong elsewhere, each when a quorum of its
// holders has read its own and found it good. left: some had to stay.
func (mgr *Manager) DropMoved(ctx context.Context) (left bool, err error) {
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
			some, err := mgr.dropBatch(ctx, owner, batch)
			left, batch = left || some, batch[:0]
			return err
		}
		err := mgr.Store.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
			if mgr.Places.all(id, placement.NodeID(mgr.Cluster.NodeID)) {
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
	return left, nil
}

// all reports whether a node holds the chunk's group in every layout there is: then
// the scheme need not be known.
func (p *Placement) all(id object.ChunkID, node placement.NodeID) bool {
	for i := range p.ByWidth {
		if l := p.ByWidth[i].Load(); l != nil && !HasSlot(l.Groups[l.Group(id)], node) {
			return false
		}
	}
	return true
}

// dropBatch is dropMoved of chunks of one owner. What the owner does not know is the orphan audit's.
func (mgr *Manager) dropBatch(ctx context.Context, owner object.PartitionID, ids []object.ChunkID) (left bool, err error) {
	if len(ids) == 0 {
		return false, nil
	}
	refs, _, err := mgr.lookUp(ctx, owner, ids)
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
		_, enough, err := mgr.Copies.Survey(ctx, FromRef(c))
		if err != nil {
			return true, err
		}
		if enough {
			enough, err = mgr.dropOne(ctx, c, site.Since)
		} else {
			mgr.push(ctx, c)
		}
		if err != nil {
			return true, err
		}
		left = left || !enough
	}
	return left, nil
}

// push brings a chunk that moved away, and lacks its quorum where it belongs, there once more:
// what is here may be the last good copy. Whether that did it, the next round finds out.
func (mgr *Manager) push(ctx context.Context, c namespace.ChunkRef) {
	if err := mgr.Moves.Fetch.Wait(ctx, max(c.Length/int64(FromRef(c).Scheme.Data), 1)); err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fetchBound)
	defer cancel()
	if err := mgr.Copies.Push(ctx, FromRef(c)); err != nil {
		mgr.Log.Debug("a chunk that moved away lacks its quorum, and could not be brought there; it stays here", "chunk", c.ID.String(), "err", err)
	}
}

// dropOne drops a file, unless the map has changed since the holders were asked.
func (mgr *Manager) dropOne(ctx context.Context, c namespace.ChunkRef, since uint64) (dropped bool, err error) {
	mgr.Moves.placing.Lock()
	defer mgr.Moves.placing.Unlock()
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
