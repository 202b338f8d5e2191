package control

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// Two nodes of five vanish at once, which is more than a chunk is sure to survive.
func TestConvergesWithoutTwoOfFive(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := fiveNodes(t, rapid.Uint64().Draw(t, "seed"), rapid.Bool().Draw(t, "shards"))
		for range rapid.IntRange(0, 20).Draw(t, "writes") {
			w.write()
		}
		first := rapid.IntRange(0, 3).Draw(t, "first")
		lost := []*simNode{w.sorted()[first], w.sorted()[rapid.IntRange(first+1, 4).Draw(t, "second")]}
		for _, n := range lost {
			w.giveUp(n)
			for range w.rnd.IntN(20) {
				w.eventOf(w.rnd.IntN(firstFault))
			}
		}
		w.finish()
		stranded := w.checkCarriedOn()
		if rapid.Bool().Draw(t, "for good") {
			for id, chunks := range stranded {
				for _, f := range w.now().Layout(id.width).Groups[id.group].Former {
					if f.Absent && !w.propose(&Command{Remove: &Remove{f.Node}}).Failed {
						w.fatalf("%s was removed, although it could complete the chunks %v", f.Node, chunks)
					}
				}
				maps.DeleteFunc(w.acked[id], func(chunk, _ int) bool { return slices.Contains(chunks, chunk) })
			}
			lost[0].dead, lost[1].dead = true, true
		}
		w.settle()
	})
}

// fiveNodes is a settled cluster with five replicas of each partition.
func fiveNodes(t fataler, seed uint64, shards bool) *world {
	w := newWorld(t, seed, 1, 5)
	w.finishUpgrade()
	for i := 1; i < 5; i++ {
		w.join(nodeName(i))
	}
	set := w.now().Settings
	set.RF = 5
	w.propose(&Command{Configure: &set})
	w.finish()
	if shards {
		w.propose(&Command{AddWidth: &AddWidth{Width: 3, Data: 2}})
	}
	w.history = w.history[len(w.history)-1:] // no writer has an older map
	return w
}

// giveUp stops a node, and marks it as gone.
func (w *world) giveUp(n *simNode) {
	n.up, n.away = false, true
	w.propose(&Command{MarkGone: &Mark{n.id, w.now().Node(n.id).Incarnation}})
}

// finishUpgrade lets a new world fail over.
func (w *world) finishUpgrade() {
	w.protocol = formats.Failover.Protocol()
	w.nodes["n0"].up = false
	w.start(w.nodes["n0"])
	if err := w.propose(&Command{RaiseFloor: &Floor{w.protocol}}).Err(); err != nil {
		w.fatalf("%v", err)
	}
}

// checkCarriedOn checks that every slot takes writes, and has all that can be rebuilt. It returns the
// chunks that cannot be.
func (w *world) checkCarriedOn() map[groupID][]int {
	stranded := map[groupID][]int{}
	for _, l := range w.now().Layouts {
		for i, g := range l.Groups {
			id := groupID{l.Width, i}
			if len(only(g.Holders, w.running)) < l.Width {
				w.fatalf("group %d stays on %v", i, g.Holders)
			}
			for chunk, scheme := range w.acked[id] {
				if w.slotsWith(g, id, chunk, w.running) < max(scheme, 1) {
					stranded[id] = append(stranded[id], chunk)
				} else if len(only(g.Holders, func(h NodeID) bool { return w.nodes[h].files[id][chunk] })) < l.Width {
					w.fatalf("chunk %d of group %d is not rebuilt", chunk, i)
				}
			}
			if (stranded[id] != nil) != (g.Former != nil) {
				w.fatalf("group %d has the former holders %v, and cannot rebuild the chunks %v", i, g.Former, stranded[id])
			}
		}
	}
	return stranded
}

func (w *world) exists(id NodeID) bool { return w.nodes[id] != nil && !w.nodes[id].dead }

func (w *world) running(id NodeID) bool { return w.exists(id) && w.nodes[id].up }

// nodesOf returns the holder of a slot, and its former holders.
func nodesOf(g placement.Group, slot int) []NodeID {
	list := []NodeID{g.Holders[slot]}
	for _, f := range g.Former {
		if f.Slot == slot {
			list = append(list, f.Node)
		}
	}
	return list
}

// slotsWith counts the slots in which a node that counts has a chunk.
func (w *world) slotsWith(g placement.Group, id groupID, chunk int, counts func(NodeID) bool) (slots int) {
	for k := range g.Holders {
		if only(nodesOf(g, k), func(h NodeID) bool { return counts(h) && w.nodes[h].files[id][chunk] }) != nil {
			slots++
		}
	}
	return slots
}

// slotKey names a chunk's copy or shard.
type slotKey struct{ chunk, slot int }

// accounted counts the slots that have a chunk, or whose lack of it the map shows: a dead node had it
// there, and the slot is still being rebuilt or belongs to a removed node.
func (w *world) accounted(s *State, g placement.Group, id groupID, chunk int) (slots int) {
	for k, holder := range g.Holders {
		have := only(nodesOf(g, k), func(h NodeID) bool { return w.nodes[h] != nil && w.nodes[h].files[id][chunk] })
		if w.deadIn(have) > 0 {
			w.died[slotKey{chunk, k}] = true
		}
		if have != nil || w.died[slotKey{chunk, k}] && holder != placement.None && (g.Rebuilds(k) || s.Node(holder).Life == NodeRemoved) {
			slots++
		}
	}
	return slots
}

// weakSlots counts the slots of a group whose holder is dead, or has not rebuilt them.
func (w *world) weakSlots(g placement.Group) (slots int) {
	for k, id := range g.Holders {
		if id != placement.None && (!w.exists(id) || g.Rebuilds(k)) {
			slots++
		}
	}
	return slots
}

// rebuild is a node's comparison with the owners, for the slots that it has got in a failover.
func (w *world) rebuild(n *simNode) {
	if !w.running(n.id) {
		return
	}
	for _, l := range w.at(n.epoch).Layouts {
		for i, g := range l.Groups {
			if !g.Rebuilds(slices.Index(g.Holders, n.id)) {
				continue
			}
			id, key, complete := groupID{l.Width, i}, GroupKey{l.Width, i, g.Since}, true
			w.uploadsFrom[id] = max(w.uploadsFrom[id], g.Since)
			for chunk, scheme := range w.acked[id] {
				if w.slotsWith(g, id, chunk, w.running) >= max(scheme, 1) {
					n.put(id, chunk)
				}
				complete = complete && n.files[id][chunk]
			}
			if complete && !slices.Contains(w.done[key], n.id) {
				w.done[key] = append(w.done[key], n.id)
			}
		}
	}
}
