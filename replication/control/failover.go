package control

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Failover gives slots of chunk groups to other nodes at once, which rebuild them afterwards. See
// "Failing over" in DESIGN.md.
type Failover struct {
	Epoch uint64     `cbor:"1,keyasint"`
	Width int        `cbor:"2,keyasint"`
	Moves []SlotMove `cbor:"3,keyasint"`
}

// Rebuilt forgets the former holders of slots. The Nodes of each group are the present holders of
// those slots, which need nothing more from them.
type Rebuilt struct {
	Width  int            `cbor:"1,keyasint"`
	Groups []AdvanceGroup `cbor:"2,keyasint"`
}

func (s *change) failover(c *Failover) *Result {
	l, nodes := s.layout(c.Width), byID(s.nodes())
	switch {
	case s.err != nil:
		return nil
	case l == nil:
		return failf(object.KindNotFound, "no bucket has chunks of width %d", c.Width)
	}
	absent := func(id NodeID) bool { return !nodes[id].here() }
	var moves []placement.Move
	for _, m := range c.Moves {
		if m.Group < 0 || m.Group >= len(l.Groups) || m.Slot < 0 || m.Slot >= l.Width {
			return failf(object.KindInvalid, "there is no slot %d of group %d", m.Slot, m.Group)
		}
		switch g := l.Groups[m.Group]; {
		case g.Holders[m.Slot] == m.To && g.FormerSlot(m.From) == m.Slot:
			continue // a repeat
		case g.Since > c.Epoch:
			return stale("the chunk group", g.Since, c.Epoch)
		case !absent(m.From) && !g.Rebuilds(m.Slot):
			return failf(object.KindConflict, "node %s is not gone, so it keeps group %d until that has moved", m.From, m.Group)
		case absent(m.To) || nodes[m.To].Life != NodeUp:
			return failf(object.KindConflict, "node %q accepts no data: plan again", m.To)
		}
		moves = append(moves, placement.Move{Index: m.Group, Slot: m.Slot, From: m.From, To: m.To})
	}
	if len(moves) == 0 {
		return done()
	}
	next, err := l.Failover(s.bump(), moves, absent)
	if err != nil {
		return failed(err)
	}
	for _, m := range moves {
		if absent(m.From) && !l.Groups[m.Index].Rebuilds(m.Slot) {
			l.vacate(Vacated{Group: m.Index, Slot: m.Slot, Node: m.From})
		}
		delete(l.Copying, m.Index)
		if l.Target[m.Index][m.Slot] != m.To {
			s.replan()
		}
	}
	l.Layout = next
	s.putLayout(l)
	return done()
}

func (s *change) rebuilt(c *Rebuilt) *Result {
	l := s.layout(c.Width)
	switch {
	case s.err != nil:
		return nil
	case l == nil:
		return failf(object.KindNotFound, "no bucket has chunks of width %d", c.Width)
	}
	slots := map[int][]int{}
	for _, a := range c.Groups {
		if a.Group < 0 || a.Group >= len(l.Groups) {
			return failf(object.KindInvalid, "there is no chunk group %d", a.Group)
		}
		g := l.Groups[a.Group]
		if g.Since != a.Since {
			return stale("the chunk group", g.Since, a.Since)
		}
		for _, id := range a.Nodes {
			if k := slices.Index(g.Holders, id); g.Rebuilds(k) {
				slots[a.Group] = append(slots[a.Group], k)
			}
		}
	}
	if len(slots) == 0 {
		return done()
	}
	next, err := l.Release(s.bump(), slots)
	if err != nil {
		return failed(err)
	}
	l.Layout = next
	s.putLayout(l)
	return done()
}

// replaceStore records in all layouts that a removed former holder's chunks will not return.
func (s *change) replaceStore(id NodeID) {
	for _, l := range s.layouts() {
		if vacated := l.forgetVacated(func(v Vacated) bool { return v.Node == id }); !vacated && l.names(id) == 0 {
			continue
		}
		next, err := l.ReplaceStore(s.bump(), id)
		if err != nil {
			s.err = err
			return
		}
		l.Layout = next
		s.putLayout(l)
	}
}
