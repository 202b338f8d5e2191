package chunks

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// deficit counts the chunks that a node should store but lacks.
type deficit struct {
	chunks, bytes int64 // presumed fetchable
	lost          int64 // chunks without a good copy on any replica node
}

// add counts a chunk in (sign 1) or out (sign -1).
func (l *deficit) add(c namespace.ChunkRef, sign int64) {
	l.chunks, l.bytes = max(0, l.chunks+sign), max(0, l.bytes+sign*storedBytes(c))
}

// storedBytes estimates how many bytes of a chunk one replica node stores.
func storedBytes(c namespace.ChunkRef) int64 {
	return max(c.Length/int64(copies.SchemeOf(c.Scheme).Data), 1)
}

// backlog tracks, for monitoring, what repair and moves have yet to fetch. An owner's deficit
// stands until a comparison with that owner replaces it, so an alert does not clear because a
// partition has no leader. It is safe for concurrent use.
type backlog struct {
	mu     sync.Mutex
	owners map[object.PartitionID]deficit
	// groups is the moving average, by width, of the bytes in a group that moved here. Chunks are
	// spread by hash, so all groups are about the same size.
	groups map[int]int64
	// arrivals has the bytes of each moving group that are here already.
	arrivals map[control.GroupKey]int64

	meanGroup atomic.Int64 // the size of a group on the other nodes, whatever its width
}

func (b *backlog) change(owner object.PartitionID, change func(*deficit)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.owners == nil {
		b.owners = map[object.PartitionID]deficit{}
	}
	l := b.owners[owner]
	change(&l)
	b.owners[owner] = l
}

// reset clears the deficits of a node that has nothing to store.
func (b *backlog) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.owners)
}

func (b *backlog) sum() (all deficit) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.owners {
		all = deficit{all.chunks + l.chunks, all.bytes + l.bytes, all.lost + l.lost}
	}
	return all
}

// recordGroup adds the size of a group that has arrived to the average.
func (b *backlog) recordGroup(width int, bytes int64) {
	const window = 8 // roughly how many groups the average covers
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.groups == nil {
		b.groups = map[int]int64{}
	}
	if mean, ok := b.groups[width]; ok {
		bytes = mean + (bytes-mean)/window
	}
	b.groups[width] = bytes
}

// recordArrival notes how much of a moving group is here. A new attempt counts from zero again.
func (b *backlog) recordArrival(k control.GroupKey, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.arrivals == nil {
		b.arrivals = map[control.GroupKey]int64{}
	}
	b.arrivals[k] = max(b.arrivals[k], bytes)
}

// forgetArrivals forgets the moves that have ended.
func (b *backlog) forgetArrivals(s *control.State) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.arrivals, func(k control.GroupKey, _ int64) bool {
		l := s.Layout(k.Width)
		return l == nil || l.Groups[k.Group].Since != k.Since
	})
}

// toArrive estimates what is still to come of some groups of a width.
func (b *backlog) toArrive(width int, groups []control.GroupKey) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	each, known := b.groups[width]
	if !known {
		each = b.meanGroup.Load()
	}
	left := each * int64(len(groups))
	for _, k := range groups {
		left -= b.arrivals[k]
	}
	return max(left, 0)
}

// chunkCounts are the statistics since the node started.
type chunkCounts struct {
	backlog backlog

	corrupt, dropped, compared, scrubbed, scrubbing, verifiedSince atomic.Int64

	reportedMissing atomic.Int64 // unidentified chunks reported missing since the last comparison
}

// Status returns the current chunk statistics. It reads only memory.
func (mgr *Manager) Status() types.ChunkStatus {
	c, s := &mgr.Moves.counts, mgr.Copies.Stats()
	missing, self := c.backlog.sum(), placement.NodeID(mgr.Cluster.NodeID)
	out := types.ChunkStatus{UnderReplicated: missing.chunks, Corrupt: c.corrupt.Load(), Lost: missing.lost,
		Dropped: c.dropped.Load(), BytesToGo: missing.bytes, Compared: c.compared.Load(),
		Repaired: s.Repaired, RepairedBytes: s.Fetched, Failed: s.RepairFailed,
		Scrubbed: c.scrubbed.Load(), VerifiedSince: c.verifiedSince.Load(), Scrubbing: c.scrubbing.Load(), Waiting: s.Waiting + int(c.reportedMissing.Load()),
		Rate: mgr.Moves.Fetch.Rate(), Speed: mgr.pacing.speed.Load()}
	state := mgr.Cluster.State()
	if state == nil {
		return out
	}
	for _, l := range state.Layouts {
		var incoming []control.GroupKey
		for i, g := range l.Groups {
			if g.Next != nil || g.Former != nil {
				out.MovingGroups++
			}
			for k, id := range g.Holders {
				if i < len(l.Target) && l.Target[i][k] != id {
					out.MovesLeft++
					if key := (control.GroupKey{Width: l.Width, Group: i, Since: g.Since}); l.Target[i][k] == self && !mgr.Moves.has(key) {
						incoming = append(incoming, key)
					}
				} else if g.Rebuilds(k) {
					out.MovesLeft++
				}
			}
		}
		out.BytesToGo += c.backlog.toArrive(l.Width, incoming)
	}
	return out
}

// Lacking returns the nodes whose copies the status counts as waiting for a repair.
func (mgr *Manager) Lacking() []string {
	nodes := mgr.Copies.Lacking()
	if mgr.Moves.counts.reportedMissing.Load() > 0 {
		nodes = append(nodes, mgr.Cluster.NodeID)
	}
	return nodes
}
