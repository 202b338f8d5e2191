package chunks

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// arrivalLasts is how long a move's verification of a group stands in for reading its chunks again.
const arrivalLasts = 24 * time.Hour

// groupID names a chunk group at any epoch.
type groupID struct{ width, group int }

// slotHistory is how this node came to its slots, as far as this process has seen that. It spares
// the disks reads; what it forgets is read again. It is safe for concurrent use.
type slotHistory struct {
	mu sync.Mutex // guards what follows; a leaf lock
	// arrived has the slots into which a move has written, or in which it has read, every chunk.
	arrived map[groupID]arrival
	// vacated has the slots that were complete here when the node lost them by being absent.
	vacated map[groupID]int
}

type arrival struct {
	slot int
	at   time.Time
}

func (h *slotHistory) arrive(k control.GroupKey, slot int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.arrived == nil {
		h.arrived = map[groupID]arrival{}
	}
	h.arrived[groupID{k.Width, k.Group}] = arrival{slot, time.Now()}
}

func (h *slotHistory) forgetArrivals() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.arrived)
}

// adopt notes the slots that the node has vacated, and forgets what a newer map has overtaken.
func (h *slotHistory) adopt(s *control.State, self placement.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	groupOf := func(id groupID) (g placement.Group) {
		if l := s.Layout(id.width); l != nil && id.group < len(l.Groups) {
			g = l.Groups[id.group]
		}
		return g
	}
	maps.DeleteFunc(h.arrived, func(id groupID, a arrival) bool { return slotIn(groupOf(id), self) != a.slot })
	// The map's record ends when the node is back in its slot, and this one when that slot is rebuilt.
	maps.DeleteFunc(h.vacated, func(id groupID, slot int) bool {
		g := groupOf(id)
		return slices.Index(g.Holders, self) != slot || !g.Rebuilds(slot)
	})
	for _, l := range s.Layouts {
		for _, list := range l.Vacated {
			for _, v := range list {
				if v.Node != self {
					continue
				}
				if h.vacated == nil {
					h.vacated = map[groupID]int{}
				}
				h.vacated[groupID{l.Width, v.Group}] = v.Slot
			}
		}
	}
}

// slotOf returns a chunk's group, and this node's slot in it or -1. The slot may be that after a move,
// because another node can adopt the end of the move first.
func (mgr *Manager) slotOf(c copies.Chunk) (_ groupID, slot int) {
	l := mgr.Placement.ByWidth[c.Scheme.Width()].Load()
	if l == nil {
		return groupID{}, -1
	}
	group := l.Group(c.ID)
	return groupID{l.Width, group}, slotIn(l.Groups[group], placement.NodeID(mgr.Cluster.NodeID))
}

func slotIn(g placement.Group, node placement.NodeID) int {
	return max(slices.Index(g.Holders, node), slices.Index(g.Next, node))
}

// hasArrived is copies.Options.Arrived.
func (mgr *Manager) hasArrived(c copies.Chunk, shard int) bool {
	site, err := mgr.Placement.Locate(c.ID, c.Scheme)
	if err != nil || site.Shard(placement.NodeID(mgr.Cluster.NodeID)) != shard {
		return false
	}
	id, slot := mgr.slotOf(c)
	h := &mgr.Moves.slots
	h.mu.Lock()
	defer h.mu.Unlock()
	a, ok := h.arrived[id]
	return ok && a.slot == slot && time.Since(a.at) < arrivalLasts
}

// hasReturned reports whether this node is back in the slot that it had for a chunk before an absence.
func (mgr *Manager) hasReturned(c copies.Chunk) bool {
	id, slot := mgr.slotOf(c)
	h := &mgr.Moves.slots
	h.mu.Lock()
	defer h.mu.Unlock()
	vacated, ok := h.vacated[id]
	return ok && vacated == slot
}
