package control

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// twoOfFiveGone returns a cluster whose plan has three voters, because n3 and n4 are gone. Both
// still have their votes.
func twoOfFiveGone(t *testing.T) *world {
	w := newWorld(t, 5, 2, 2)
	for i := 1; i < MaxVoters; i++ {
		w.join(nodeName(i))
	}
	w.settle()
	for _, id := range []NodeID{"n3", "n4"} {
		w.nodes[id].up = false
		w.propose(&Command{MarkGone: &Mark{id, w.now().Node(id).Incarnation}})
	}
	w.replan()
	if voters := w.now().Target.Voters; len(voters) != 3 {
		t.Fatalf("the plan has the voters %v, want three", voters)
	}
	return w
}

func (w *world) replan() {
	plan, err := NewPlan(w.now(), nil)
	if err != nil {
		w.fatalf("no plan: %v", err)
	}
	w.propose(&Command{Plan: plan})
}

// wantFiveVoters runs rounds, and fails if one of them leaves a control replica out of force.
func wantFiveVoters(t *testing.T, w *world) {
	t.Helper()
	for round := range 20 {
		w.round()
		for _, r := range w.now().Partitions[object.Control].Replicas {
			if r.State != InForce {
				t.Fatalf("after round %d, voter %s is %s", round, r.ID, r.State)
			}
		}
	}
	if voters := w.now().Target.Voters; len(voters) != MaxVoters {
		t.Errorf("the plan has the voters %v, want all five", voters)
	}
}

func TestReturningNodeKeepsItsVote(t *testing.T) {
	for _, returning := range [][]NodeID{{"n3"}, {"n4"}, {"n3", "n4"}} {
		t.Run(fmt.Sprint(returning), func(t *testing.T) {
			w := twoOfFiveGone(t)
			for _, id := range returning {
				w.start(w.nodes[id])
			}
			wantFiveVoters(t, w)
		})
	}
}

func TestReturningNodeCancelsItsDemotion(t *testing.T) {
	markBack := func(w *world) { w.propose(&Command{MarkBack: &Mark{"n3", w.now().Node("n3").Incarnation}}) }
	for name, notice := range map[string]func(*world){
		"it responds":       func(*world) {},
		"it is marked back": markBack,
		"it is planned":     func(w *world) { markBack(w); w.replan() },
	} {
		t.Run(name, func(t *testing.T) {
			w := twoOfFiveGone(t)
			id := w.now().Partitions[object.Control].on("n3").ID
			w.propose(&Command{Step: &Step{object.Control, id, w.now().Epoch, Demoting}})
			w.start(w.nodes["n3"])
			notice(w)
			for _, n := range w.nodes {
				n.epoch = w.now().Epoch
			}
			wantFiveVoters(t, w)
		})
	}
}
