package control

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// failoverBatch is how many groups fail over in one command: usually all, so that one comparison
// rebuilds them.
const failoverBatch = 1024

// failOver proposes the failovers that are due in a layout, and reports whether there are any. They
// copy nothing, so the limits of moves do not apply.
func (v *view) failOver(l *Layout) bool {
	if !v.s.Floor.Has(formats.Failover) || !v.heardAll() {
		return false
	}
	absent := map[NodeID]bool{}
	for i := range v.s.Nodes {
		if n := &v.s.Nodes[i]; !n.here() {
			absent[n.ID] = true
		}
	}
	var byGroup [][]SlotMove // a group changes in one command, since that outdates all others for it
	for i, g := range l.Groups {
		var open []int
		for k, id := range g.Holders {
			if absent[id] || g.Rebuilds(k) {
				open = append(open, k)
			}
		}
		if moves := v.successors(g, i, open, l.Target[i]); moves != nil {
			byGroup = append(byGroup, moves)
		}
	}
	for some := range slices.Chunk(byGroup, failoverBatch) {
		v.propose(&Command{Failover: &Failover{Epoch: v.s.Epoch, Width: l.Width, Moves: slices.Concat(some...)}})
	}
	return byGroup != nil
}

// successors chooses nodes for a group's open slots, whose holders are absent or still rebuilding.
// Each rule is applied to all slots before the next, so that no slot takes a node which has the
// shards of another.
func (v *view) successors(g placement.Group, group int, open []int, planned []NodeID) (moves []SlotMove) {
	for _, rule := range []func(slot int) NodeID{
		func(slot int) NodeID { return v.successorWithChunks(g, slot) },
		func(slot int) NodeID { return v.plannedSuccessor(g, slot, planned[slot]) },
		func(slot int) NodeID { return v.spareSuccessor(g, slot, group) },
	} {
		var left []int
		for _, slot := range open {
			if to := rule(slot); to != placement.None {
				moves = append(moves, SlotMove{group, slot, g.Holders[slot], to})
				g.Holders = append(slices.Clip(g.Holders), to) // no other slot admits it now
			} else {
				left = append(left, slot)
			}
		}
		open = left
	}
	return moves
}

func (v *view) canSucceed(g placement.Group, slot int, id NodeID) bool {
	return g.Admits(slot, id) && v.ready(id) && v.s.Node(id).Life == NodeUp
}

func (v *view) wantsChunks(id NodeID) bool { return !v.s.Node(id).Draining && v.s.Node(id).Weight > 0 }

func (v *view) isVacant(g placement.Group, slot int) bool { return !v.s.Node(g.Holders[slot]).here() }

// successorWithChunks returns a former holder of a slot, the node that it was moving to, or None.
func (v *view) successorWithChunks(g placement.Group, slot int) NodeID {
	for _, f := range g.Former {
		if !f.Replaced && v.canSucceed(g, slot, f.Node) && (f.Absent && v.wantsChunks(f.Node) || v.isVacant(g, slot)) {
			return f.Node
		}
	}
	if g.Next != nil && v.canSucceed(g, slot, g.Next[slot]) {
		return g.Next[slot]
	}
	return placement.None
}

// plannedSuccessor returns id if it should take a slot now, or None. An empty store under a former
// holder's ID interrupts no rebuild.
func (v *view) plannedSuccessor(g placement.Group, slot int, id NodeID) NodeID {
	isEmpty := slices.ContainsFunc(g.Former, func(f placement.Former) bool { return f.Node == id && f.Replaced })
	if !v.current || !v.canSucceed(g, slot, id) || v.waits(g.Holders[slot], id) || isEmpty && !v.isVacant(g, slot) {
		return placement.None
	}
	return id
}

// spareSuccessor returns any node that can take a slot from an absent holder, or None.
func (v *view) spareSuccessor(g placement.Group, slot, group int) NodeID {
	if !v.current || !v.isVacant(g, slot) {
		return placement.None
	}
	var spares []NodeID
	for i := range v.s.Nodes {
		if id := v.s.Nodes[i].ID; v.canSucceed(g, slot, id) && v.wantsChunks(id) {
			spares = append(spares, id)
		}
	}
	if roomy := only(spares, func(id NodeID) bool { return !v.nearFull(id) }); roomy != nil {
		spares = roomy
	}
	if spares == nil {
		return placement.None
	}
	return spares[group%len(spares)]
}

// endRebuilds proposes to forget the former holders that their slots no longer need.
func (v *view) endRebuilds(l *Layout) {
	var list []AdvanceGroup
	for i, g := range l.Groups {
		var nodes []NodeID
		for k, id := range g.Holders {
			if g.Rebuilds(k) && (slices.Contains(v.o.Verified[GroupKey{l.Width, i, g.Since}], id) || v.allRemoved(g, k)) {
				nodes = append(nodes, id)
			}
		}
		if nodes != nil {
			list = append(list, AdvanceGroup{i, g.Since, nodes})
		}
	}
	for some := range slices.Chunk(list, batch) {
		v.propose(&Command{Rebuilt: &Rebuilt{Width: l.Width, Groups: some}})
	}
}

// allRemoved reports whether the holder of a slot and all its former holders are removed.
func (v *view) allRemoved(g placement.Group, slot int) bool {
	member := func(id NodeID) bool { return v.s.Node(id).Life != NodeRemoved }
	return !member(g.Holders[slot]) &&
		!slices.ContainsFunc(g.Former, func(f placement.Former) bool { return f.Slot == slot && !f.Replaced && member(f.Node) })
}
