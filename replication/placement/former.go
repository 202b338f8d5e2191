package placement

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Former is a node that has lost its slot in a failover, and may have chunks that the slot's
// present node lacks. It serves reads, and takes no writes.
type Former struct {
	Slot int    `cbor:"1,keyasint"`
	Node NodeID `cbor:"2,keyasint"`
	// Absent means that the node lost the slot by being gone or removed. It gets it back if it returns.
	Absent bool `cbor:"3,keyasint,omitempty"`
	// Replaced means that the node's ID has passed to another store, which has none of the chunks.
	Replaced bool `cbor:"4,keyasint,omitempty"`
}

// Rebuilds reports whether a slot's node may still lack chunks from before it got the slot.
func (g Group) Rebuilds(slot int) bool {
	return slices.ContainsFunc(g.Former, func(f Former) bool { return f.Slot == slot })
}

// FormerSlot returns the slot of which a node is a former holder, or -1.
func (g Group) FormerSlot(id NodeID) int {
	for _, f := range g.Former {
		if f.Node == id {
			return f.Slot
		}
	}
	return -1
}

// Includes reports whether a node is a present, future or former holder.
func (g Group) Includes(id NodeID) bool {
	return slices.Contains(g.Holders, id) || slices.Contains(g.Next, id) || g.FormerSlot(id) >= 0
}

// Origins returns the holders as if no rebuild had made progress: a slot that absent nodes have lost
// has the first of them, or None if its store was replaced.
func (g Group) Origins() []NodeID {
	slots := slices.Clone(g.Holders)
	for _, f := range slices.Backward(g.Former) {
		if f.Absent && f.Replaced {
			slots[f.Slot] = None
		} else if f.Absent {
			slots[f.Slot] = f.Node
		}
	}
	return slots
}

// Admits reports whether a failover may give a slot to a node. A node stores one shard of a chunk,
// so a former holder of another slot would have to overwrite what may still be needed.
func (g Group) Admits(slot int, id NodeID) bool {
	former := g.FormerSlot(id)
	return id != None && !slices.Contains(g.Holders, id) && (former < 0 || former == slot)
}

// Failover gives occupied slots to other nodes at once, and records their former holders. It cancels
// the moves of their groups. absent reports whether a node is gone or removed.
func (l *Layout) Failover(epoch uint64, moves []Move, absent func(NodeID) bool) (*Layout, error) {
	return l.step(epoch, func(next []Group) error {
		for _, m := range moves {
			if m.Index < 0 || m.Index >= len(next) || m.Slot < 0 || m.Slot >= l.Width {
				return object.Errorf(object.KindInvalid, "there is no slot %d of group %d", m.Slot, m.Index)
			}
			g := next[m.Index]
			if m.From == None || g.Holders[m.Slot] != m.From || !g.Admits(m.Slot, m.To) {
				return object.Errorf(object.KindConflict, "group %d is on %q, slot %d cannot go from %q to %q: plan again", m.Index, g.Holders, m.Slot, m.From, m.To)
			}
			holders := slices.Clone(g.Holders)
			holders[m.Slot] = m.To
			former := slices.DeleteFunc(slices.Clone(g.Former), func(f Former) bool { return f.Node == m.To })
			next[m.Index] = Group{Holders: holders, Since: epoch, Former: append(former, Former{Slot: m.Slot, Node: m.From, Absent: absent(m.From)})}
		}
		return nil
	})
}

// Release forgets the former holders of some slots, which are listed by group. Writes go where they
// went before, so the groups keep their epochs.
func (l *Layout) Release(epoch uint64, slots map[int][]int) (*Layout, error) {
	return l.step(epoch, func(next []Group) error {
		for i, g := range next {
			next[i].Former = nil
			for _, f := range g.Former {
				if !slices.Contains(slots[i], f.Slot) {
					next[i].Former = append(next[i].Former, f)
				}
			}
		}
		return nil
	})
}

// ReplaceStore records that a former holder's ID has passed to another store.
func (l *Layout) ReplaceStore(epoch uint64, id NodeID) (*Layout, error) {
	return l.step(epoch, func(next []Group) error {
		for i, g := range next {
			if k := slices.IndexFunc(g.Former, func(f Former) bool { return f.Node == id }); k >= 0 {
				next[i].Former = slices.Clone(g.Former)
				next[i].Former[k].Replaced = true
			}
		}
		return nil
	})
}

// Former returns the former holders of copy or shard i.
func (s Site) Former(i int) (nodes []NodeID) {
	for _, f := range s.former {
		if f.Slot == s.slot(i) {
			nodes = append(nodes, f.Node)
		}
	}
	return nodes
}

// Includes reports whether a node is a present, future or former holder.
func (s Site) Includes(id NodeID) bool {
	return Group{Holders: s.now, Next: s.next, Former: s.former}.Includes(id)
}

// setFormer adds the stored former holders to a layout that is being decoded.
func (l *Layout) setFormer(byGroup map[int][]Former) error {
	for i, list := range byGroup {
		if i < 0 || i >= len(l.Groups) || l.Groups[i].Next != nil {
			return damaged("former holders of group %d, which is moving or does not exist", i)
		}
		g := &l.Groups[i]
		for _, f := range list {
			if f.Slot < 0 || f.Slot >= l.Width || g.Holders[f.Slot] == None || f.Node == None || g.Includes(f.Node) {
				return damaged("node %q as a former holder of slot %d in group %d", f.Node, f.Slot, i)
			}
			g.Former = append(g.Former, f)
		}
	}
	return nil
}
