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
