package control

import (
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// This file gives a node that returns the slots whose chunks it still has. See "Returning" in DESIGN.md.

// Vacated is a complete slot that a node has lost by being absent.
type Vacated struct {
	_           struct{} `cbor:",toarray"`
	Group, Slot int
	Node        NodeID
}

// vacate remembers such a slot, instead of any earlier one of the slot or of the node in that group.
func (l *Layout) vacate(v Vacated) {
	if l.Vacated == nil {
		l.Vacated = map[int][]Vacated{}
	}
	others := slices.DeleteFunc(l.Vacated[v.Group], func(old Vacated) bool { return old.Slot == v.Slot || old.Node == v.Node })
	l.Vacated[v.Group] = append(others, v)
}

// forgetVacated drops the records that match, and reports whether there were any.
func (l *Layout) forgetVacated(matches func(Vacated) bool) (found bool) {
	for group, list := range l.Vacated {
		l.Vacated[group] = slices.DeleteFunc(list, matches)
		found = found || len(l.Vacated[group]) < len(list)
	}
	return found
}

// forgetReturned follows a new plan. A node that is back needs a record only until it has the slot again.
func (l *Layout) forgetReturned(nodes map[NodeID]*Node) {
	l.forgetVacated(func(v Vacated) bool {
		n := nodes[v.Node]
		return n.here() && n.Life == NodeUp && (slices.Contains(l.Groups[v.Group].Holders, v.Node) || !slices.Contains(l.Target[v.Group], v.Node))
	})
}

// Expects reports whether a chunk group is planned on a node, or may be once a plan has seen it return.
func (l *Layout) Expects(group int, id NodeID) bool {
	return group < len(l.Target) && slices.Contains(l.Target[group], id) ||
		slices.ContainsFunc(l.Vacated[group], func(v Vacated) bool { return v.Node == id })
}

// withReturned returns the layout from which a plan starts: as if the nodes that take data again had
// never left their slots.
func (l *Layout) withReturned(nodes []placement.Node) *placement.Layout {
	takesData := map[NodeID]bool{}
	for _, n := range nodes {
		takesData[n.ID] = n.Weight > 0 && !n.Full
	}
	start := &placement.Layout{Width: l.Width, Groups: slices.Clone(l.Groups)}
	for i, list := range l.Vacated {
		slots := slices.Clone(l.Groups[i].Holders)
		if next := l.Groups[i].Next; next != nil {
			copy(slots, next)
		}
		for _, v := range list {
			if takesData[v.Node] && !slices.Contains(slots, v.Node) {
				slots[v.Slot] = v.Node
			}
		}
		start.Groups[i] = placement.Group{Holders: slots}
	}
	return start
}

// allVacated lists the records by group, as they are stored.
func (l *Layout) allVacated() (all []Vacated) {
	for _, group := range slices.Sorted(maps.Keys(l.Vacated)) {
		all = append(all, l.Vacated[group]...)
	}
	return all
}
