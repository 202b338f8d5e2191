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
		var moves []SlotMove
		for k, from := range g.Holders {
			if !absent[from] && !g.Rebuilds(k) {
				continue
			}
			if to := v.successor(g, i, k, l.Target[i]); to != placement.None {
				moves = append(moves, SlotMove{i, k, from, to})
				g.Holders = append(slices.Clip(g.Holders), to) // no other slot admits it now
			}
		}
		if moves != nil {
			byGroup = append(byGroup, moves)
		}
	}
	for some := range slices.Chunk(byGroup, failoverBatch) {
		v.propose(&Command{Failover: &Failover{Epoch: v.s.Epoch, Width: l.Width, Moves: slices.Concat(some...)}})
	}
	return byGroup != nil
}

// successor returns the node that should take over a slot whose holder is absent or still
// rebuilding it, or None.
func (v *view) successor(g placement.Group, group, slot int, planned []NodeID) NodeID {
	able := func(id NodeID) bool { return g.Admits(slot, id) && v.ready(id) && v.s.Node(id).Life == NodeUp }
	willing := func(id NodeID) bool { return able(id) && !v.s.Node(id).Draining && v.s.Node(id).Weight > 0 }
	holder := g.Holders[slot]
	vacant := !v.s.Node(holder).here()
	for _, f := range g.Former {
		if f.Absent && willing(f.Node) || vacant && able(f.Node) {
			return f.Node
		}
	}
	switch {
	case !v.current:
		return placement.None
	case able(planned[slot]) && !v.waits(holder, planned[slot]):
		return planned[slot]
	case !vacant:
		return placement.None
	}
	var spares []NodeID
	for i := range v.s.Nodes {
		if id := v.s.Nodes[i].ID; willing(id) {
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
		!slices.ContainsFunc(g.Former, func(f placement.Former) bool { return f.Slot == slot && member(f.Node) })
}
