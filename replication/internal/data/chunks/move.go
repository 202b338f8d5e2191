package chunks

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/pace"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A chunk group moves to this node in steps: the control leader makes the group joint, and this
// node adopts that placement, lists the chunks on the old replica nodes, fetches and verifies them,
// and reports the group as verified. See replication/internal/copies/DESIGN.md, "Moves".

const (
	// Fetchers is how many chunks are fetched or verified concurrently at the base rate.
	Fetchers = 4
	// fetchTimeout bounds the transfer of one chunk.
	fetchTimeout = 5 * time.Minute
	// ownerBatch is how many chunks one request to an owner covers.
	ownerBatch = 256
	// ReadFactor is the rate of verifying local chunks, as a multiple of the fetch rate.
	ReadFactor = 4
	// copyRounds bounds how often one attempt lists a page.
	copyRounds = 3
	// pageChunks bounds the IDs that a move works on at a time, over all old replica nodes. Each
	// takes about 200 bytes, plus 22 for each ID listed ahead. minPagePerNode is the smallest
	// listing requested from one node.
	pageChunks     = 1 << 16
	minPagePerNode = 256
	// maxWaiting is the number of unresolved chunks beyond which a group is listed no further.
	maxWaiting = 4096
	// minSnapshotRate keeps a replica from waiting hours for its snapshot, during which the loss of
	// another replica would cost the partition its majority.
	minSnapshotRate = 16 << 20
)

// Moves is a node's state for moving and repairing chunks. It is safe for concurrent use.
type Moves struct {
	Fetch  *pace.Pacer // paces transfers for moves
	Repair *pace.Pacer // paces transfers of missing chunks
	Read   *pace.Pacer // paces verification of local chunks
	Scrub  *pace.Pacer // paces the scrub

	epoch atomic.Uint64 // the epoch of the adopted placements

	failovers atomic.Int64 // how many adopted maps had a failover
	// oldUploadsEnded reports on the uploads that were in progress when this node last adopted a map
	// that had a failover, or may have followed one.
	oldUploadsEnded atomic.Pointer[func() bool]

	// placementMu is held while adopting placements, and shared while deleting files that belong elsewhere.
	// Otherwise a deletion based on an older map could remove a chunk that was verified after its
	// group moved here.
	placementMu wait.RWMutex

	mu       sync.Mutex // guards verified; a leaf lock
	verified map[control.GroupKey]bool

	slots slotHistory
	// incoming is the progress of the groups that are moving here. Only CopyGroups uses it.
	incoming map[control.GroupKey]*copyProgress
	// startOver makes CopyGroups list those groups again, because chunks may have vanished.
	startOver atomic.Bool

	page       int          // pageChunks, except in tests
	Pages      atomic.Int64 // page listings so far
	MaxPageIDs atomic.Int64 // IDs in the largest page listing
	Compared   atomic.Int64 // records that comparisons have read here
	Compare    wait.Signal  // this node may lack chunks
	drop       wait.Signal  // this node may have chunks that belong elsewhere
	counts     chunkCounts
	// dropsDue counts the requests for DropMoved, and dropsDone those that a pass has begun after.
	dropsDue, dropsDone atomic.Int64
	changed             atomic.Int64 // Cluster.Uptime at which this node last fetched or deleted moved chunks
}

func (m *Moves) open(rate int64, page int) {
	m.Fetch, m.Repair, m.Read = pace.New(rate, 0), pace.New(rate, 0), pace.New(ReadFactor*rate, 0)
	m.Scrub = pace.New(rate/ScrubRateDivisor, 0)
	m.verified, m.page = map[control.GroupKey]bool{}, cmp.Or(page, pageChunks)
	m.Compare, m.drop = wait.NewSignal(), wait.NewSignal()
	m.dropsDue.Store(1) // the pass at startup
}

// list returns the verified groups in order.
func (m *Moves) list() []control.GroupKey {
	m.mu.Lock()
	defer m.mu.Unlock()
	keys := make([]control.GroupKey, 0, len(m.verified))
	for k := range m.verified {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b control.GroupKey) int {
		return cmp.Or(cmp.Compare(a.Width, b.Width), cmp.Compare(a.Group, b.Group))
	})
	return keys
}

func (m *Moves) has(k control.GroupKey) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.verified[k]
}

func (m *Moves) markVerified(k control.GroupKey) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.verified[k] = true
}

// dropFinished forgets the verified groups whose moves or rebuilds have ended.
func (m *Moves) dropFinished(s *control.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for k := range m.verified {
		l := s.Layout(k.Width)
		if l == nil || k.Group >= len(l.Groups) || l.Groups[k.Group].Next == nil && l.Groups[k.Group].Former == nil || l.Groups[k.Group].Since != k.Since {
			delete(m.verified, k)
		}
	}
	m.counts.backlog.forgetArrivals(s)
}

// AdoptedEpoch returns the epoch that this node validates puts against (steward.Config.Adopted). It
// holds across a crash, because the node accepts nothing before BeginServing.
func (mgr *Manager) AdoptedEpoch() uint64 {
	if mgr.Placement.starting.Load() {
		return 0
	}
	return mgr.Moves.epoch.Load()
}

// AdoptPlacement adopts the chunk placements of a newer cluster map. old may be nil. Call wake once
// s is the state of Cluster too: the tasks that it wakes look there for the nodes that are gone.
func (mgr *Manager) AdoptPlacement(old, s *control.State) (wake func()) {
	mgr.Moves.placementMu.Lock()
	lostGroup, failedOver := false, false
	for _, l := range s.Layouts {
		previous := mgr.Placement.ByWidth[l.Width].Load()
		mgr.Placement.Adopt(l.Layout)
		failedOver = failedOver || hasFailover(previous, l.Layout)
		lostGroup = lostGroup || losesGroup(placement.NodeID(mgr.Cluster.NodeID), previous, l.Layout)
	}
	for width := 1; old != nil && width <= object.MaxWidth; width++ {
		if old.Layout(width) != nil && s.Layout(width) == nil {
			mgr.Placement.ByWidth[width].Store(nil) // retired
		}
	}
	mgr.Moves.placementMu.Unlock()
	if lostGroup {
		mgr.Moves.dropsDue.Add(1)
		mgr.Moves.changed.Store(int64(mgr.Cluster.Uptime()))
	}
	if failedOver {
		mgr.Moves.failovers.Add(1)
	}
	returned := hasReturn(old, s)
	if failedOver || lostGroup || returned { // a node that was gone may have missed a whole failover
		mgr.Moves.oldUploadsEnded.Store(new(mgr.Orphans.WatchUploads()))
	}
	mgr.Moves.epoch.Store(s.Epoch) // only after the placements; maps arrive in order
	mgr.Moves.dropFinished(s)
	mgr.Moves.slots.adopt(s, placement.NodeID(mgr.Cluster.NodeID))
	return func() {
		if lostGroup || returned {
			mgr.Moves.drop.Notify()
		}
		if orphans.ProcessEnded(control.NodeID(mgr.Cluster.NodeID), old, s) {
			mgr.Orphans.Wake.Notify()
			mgr.compareSoon() // that process can no longer report what this node lacks
		}
		if failedOver || returned {
			mgr.compareSoon()
		}
	}
}

// hasReturn reports whether a node that was gone is back. It has missed writes, and may have chunks that
// the others count as lost.
func hasReturn(old, s *control.State) bool {
	return old != nil && slices.ContainsFunc(old.Nodes, func(n control.Node) bool {
		return n.Gone && s.Node(n.ID) != nil && !s.Node(n.ID).Gone
	})
}

// losesGroup reports whether a node stores fewer groups under l than under old.
func losesGroup(id placement.NodeID, old, l *placement.Layout) bool {
	if old == nil || old == l || len(old.Groups) != len(l.Groups) {
		return old != nil && old != l
	}
	for i, g := range l.Groups {
		if old.Groups[i].Includes(id) && !g.Includes(id) {
			return true
		}
	}
	return false
}

// HasSlot reports whether a node has a slot in a group, now or after the group's move.
func HasSlot(g placement.Group, id placement.NodeID) bool {
	return slices.Contains(g.Holders, id) || slices.Contains(g.Next, id)
}
