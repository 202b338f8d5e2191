package control

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestFailoverWaitsForTheUpgrade(t *testing.T) {
	w := newWorld(t, 1, 1, 1)
	mustFail(t, w.state, object.KindVersion, &Command{Failover: &Failover{Width: 3}})
	mustFail(t, w.state, object.KindVersion, &Command{Rebuilt: &Rebuilt{Width: 3}})
}

func TestFailoverKeepsItsInvariants(t *testing.T) {
	w := fiveNodes(t, 1, true)
	group := func() placement.Group { return loaded(t, w.state).Layout(3).Groups[0] }
	failover := func(slot int, to NodeID) *Command {
		return &Command{Failover: &Failover{loaded(t, w.state).Epoch, 3, []SlotMove{{0, slot, group().Holders[slot], to}}}}
	}
	old := group().Holders
	spares := only([]NodeID{"n0", "n1", "n2", "n3", "n4"}, func(id NodeID) bool { return !slices.Contains(old, id) })
	mustFail(t, w.state, object.KindConflict, failover(0, spares[0])) // the holder is not gone
	w.giveUp(w.nodes[old[0]])
	w.giveUp(w.nodes[old[1]])
	mustFail(t, w.state, object.KindConflict, failover(0, placement.None)) // that would lower the quorum
	mustFail(t, w.state, object.KindConflict, failover(0, old[2]))
	first := failover(0, spares[0])
	must(t, w.state, first)
	must(t, w.state, first)
	report := &Command{Rebuilt: &Rebuilt{3, []AdvanceGroup{{0, group().Since, spares[:1]}}}}

	must(t, w.state, &Command{MarkBack: &Mark{old[0], w.now().Node(old[0]).Incarnation}})
	mustFail(t, w.state, object.KindConflict, failover(1, old[0])) // it has the shards of slot 0
	must(t, w.state, failover(1, spares[1]))
	mustFail(t, w.state, object.KindConflict, report)
	mustFail(t, w.state, object.KindBusy, &Command{Remove: &Remove{old[1]}})
	if got := group().Origins(); !slices.Equal(got, old) {
		t.Errorf("a recovery would count on %v, want %v", got, old)
	}

	l := loaded(t, w.state).Layout(3)
	l.recover([]NodeID{spares[0], old[1]}, []NodeID{old[0], old[2], spares[1]}, l.Epoch+1)
	if g := l.Groups[0]; !slices.Equal(g.Holders, []NodeID{old[0], spares[1], old[2]}) || !g.Rebuilds(0) || !g.Rebuilds(1) {
		t.Errorf("a recovery leaves %+v", g)
	}
}

func TestFailoverPrefersTheNodeThatASlotWasMovingTo(t *testing.T) {
	w := fiveNodes(t, 1, true)
	old := w.now().Layout(3).Groups[0].Holders
	w.giveUp(w.nodes[old[0]])
	w.giveUp(w.nodes[old[2]])
	for _, next := range only([]NodeID{"n0", "n1", "n2", "n3", "n4"}, func(id NodeID) bool { return !slices.Contains(old, id) }) {
		for _, planned := range [][]NodeID{{old[0], old[1], next}, {next, old[1], old[2]}} {
			v := &view{s: loaded(t, w.state), o: w.observe(), current: true}
			g := placement.Group{Holders: old, Next: []NodeID{old[0], old[1], next}}
			v.failOver(&Layout{Layout: &placement.Layout{Width: 3, Groups: []placement.Group{g}}, Target: [][]NodeID{planned}})
			if moves := v.actions[0].Command.Failover.Moves; len(moves) != 2 || !slices.Contains(moves, SlotMove{0, 2, old[2], next}) {
				t.Errorf("%+v with the plan %v fails over by %v", g, planned, moves)
			}
		}
	}
}

// rejoinDuringRebuild removes the holder of slot 0 in group 0, and lets a node join under its ID
// before the slot is rebuilt.
func rejoinDuringRebuild(t *testing.T, readmit bool) (*world, NodeID) {
	w := fiveNodes(t, 1, true)
	id := w.now().Layout(3).Groups[0].Holders[0]
	w.giveUp(w.nodes[id])
	w.removeNode(w.nodes[id])
	for range 30 {
		w.heal()
		o := w.observe()
		o.Verified = nil
		actions, err := Next(w.now(), o)
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range actions {
			w.run(a)
		}
	}
	j := joinOf(id, 99)
	j.Versions.Max = w.protocol
	if readmit {
		j.Store, j.Readmit = w.now().Node(id).Store, true
	}
	if err := w.propose(&Command{Join: j}).Err(); err != nil {
		t.Fatal(err)
	}
	return w, id
}

func TestOnlyAReadmittedStoreTakesItsSlotsBack(t *testing.T) {
	for _, readmit := range []bool{true, false} {
		w, id := rejoinDuringRebuild(t, readmit)
		v := &view{s: loaded(t, w.state), o: w.observe(), current: true}
		l := v.s.Layout(3)
		g := l.Groups[0]
		v.s.Node(id).Life, v.o.Nodes[id], l.Target[0][0] = NodeUp, v.o.Nodes[g.Holders[0]], id
		if got := v.failOver(l); got != readmit {
			t.Errorf("readmitted: %t, takes slots over: %t", readmit, got)
		}
		if got := g.Origins()[0]; (got == id) != readmit || got == g.Holders[0] {
			t.Errorf("readmitted: %t, and %q counts as having the data of %+v", readmit, got, g)
		}
	}
}
