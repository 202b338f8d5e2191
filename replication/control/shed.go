package control

import (
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// See "Full nodes" in DESIGN.md.

const (
	// maxShed leaves a node 1.4 % of its share.
	maxShed = 32
	// takerFree is the free space, in percent, that another node needs to take data from a full one.
	takerFree = 12
	// returnFree is the free space from which a node takes a step back. That adds a seventh to its
	// data, which leaves it far from full.
	returnFree = 25
)

// Shed sets Node.Shed.
type Shed struct {
	Node  NodeID `cbor:"1,keyasint"`
	Steps uint8  `cbor:"2,keyasint,omitempty"`
	Epoch uint64 `cbor:"3,keyasint"`
}

func (s *change) shed(c *Shed) *Result {
	if c.Steps > maxShed {
		return failf(object.KindInvalid, "a node's share cannot be cut %d times: the limit is %d", c.Steps, maxShed)
	}
	if bad := s.judgedOn(c.Epoch); bad != nil {
		return bad
	}
	return s.alter(c.Node, func(n *Node) bool { return assign(&n.Shed, c.Steps) })
}

// Share returns the part of a weight that is left to the node after what it has shed.
func (n *Node) Share(weight uint64) uint64 {
	for range n.Shed {
		weight -= weight / 8
	}
	return weight
}

// weightScale is a factor for all weights, with which small ones can be cut too.
func (s *State) weightScale() uint64 {
	most, shed := uint32(1), false
	for i := range s.Nodes {
		most, shed = max(most, s.Nodes[i].Weight), shed || s.Nodes[i].Shed > 0
	}
	if !shed {
		return 1
	}
	return min(1<<10, uint64(math.MaxUint32/most))
}

// relieve cuts the share of a full node by a step, or gives a step back to one that has space again.
// A joining node may take what no other could, so the steps of a node that is still full start again.
func (v *view) relieve() {
	if !v.current || !v.s.Floor.Has(formats.Growth) {
		return
	}
	joining := slices.ContainsFunc(v.s.Nodes, func(n Node) bool { return n.Life == NodeJoining && v.up(n.ID) })
	for i := range v.s.Nodes {
		n := &v.s.Nodes[i]
		seen, steps := v.o.Nodes[n.ID], n.Shed
		switch {
		case n.State() != NodeUp || !seen.Up || !seen.Steady:
		case seen.NearFull && joining:
			steps = 0
		case seen.NearFull && n.Shed < maxShed && n.Weight > 0 && v.hasTaker(n.ID):
			steps++
		case !seen.NearFull && n.Shed > 0 && seen.Free >= returnFree:
			steps--
		}
		if steps != n.Shed && v.arrived(n.ID) {
			simhook.Reach(simhook.NodeShed)
			v.propose(&Command{Shed: &Shed{n.ID, steps, v.s.Epoch}})
			return // it outdates any other
		}
	}
}

// hasTaker reports whether a node with space can take a partition or a chunk group that is planned on from.
func (v *view) hasTaker(from NodeID) bool {
	return slices.ContainsFunc(v.s.Nodes, func(n Node) bool {
		if seen := v.o.Nodes[n.ID]; n.State() != NodeUp || n.Weight == 0 || !seen.Up || seen.NearFull || seen.Free < takerFree {
			return false
		}
		takes := func(list []NodeID) bool { return v.canReplace(list, from, &n) }
		return slices.ContainsFunc(v.s.Target.Data.Partitions, takes) ||
			slices.ContainsFunc(v.s.Layouts, func(l *Layout) bool { return slices.ContainsFunc(l.Target, takes) })
	})
}

// canReplace reports whether a plan may put a node in the place of from. Zones outrank weights, so no
// zone may then have more of the list than the fullest has now.
func (v *view) canReplace(list []NodeID, from NodeID, to *Node) bool {
	if !slices.Contains(list, from) || slices.Contains(list, to.ID) {
		return false
	}
	inZone, most := map[string]int{}, 0
	for _, id := range list {
		if n := v.s.Node(id); n != nil {
			inZone[n.Zone]++
			most = max(most, inZone[n.Zone])
		}
	}
	return v.s.Node(from).Zone == to.Zone || inZone[to.Zone] < most
}

// arrived reports whether a node's free space shows the effect of the plan: nothing is left to move
// from it, nor to it unless it is full, and it has adopted the end of each move.
func (v *view) arrived(id NodeID) bool {
	seen := v.o.Nodes[id]
	differs := func(has, planned bool) bool { return has && !planned || planned && !has && !seen.NearFull }
	for _, p := range v.s.Partitions[1:] {
		if differs(p.on(id) != nil, slices.Contains(v.s.Target.Of(p.ID), id)) {
			return false
		}
	}
	for _, l := range v.s.Layouts {
		for i, g := range l.Groups {
			if g.Since > seen.Epoch || differs(slices.Contains(g.Holders, id), slices.Contains(l.Target[i], id)) {
				return false
			}
		}
	}
	return true
}
