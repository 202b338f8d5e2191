package control

import (
	"fmt"
	"testing"
)

// The plan that was made while two of five nodes were gone has three voters. If the nodes are back
// before they have lost their votes, the control group still survives the loss of any other two.
func TestReturningNodeKeepsItsVote(t *testing.T) {
	for _, returning := range [][]NodeID{{"n3"}, {"n4"}, {"n3", "n4"}} {
		t.Run(fmt.Sprint(returning), func(t *testing.T) {
			w := newWorld(t, 5, 2, 2)
			for i := 1; i < MaxVoters; i++ {
				w.join(nodeName(i))
			}
			w.settle()
			for _, id := range []NodeID{"n3", "n4"} {
				w.nodes[id].up = false
				w.propose(&Command{MarkGone: &Mark{id, w.now().Node(id).Incarnation}})
			}
			plan, err := NewPlan(w.now(), nil)
			if err != nil {
				t.Fatal(err)
			}
			w.propose(&Command{Plan: plan})
			if voters := w.now().Target.Voters; len(voters) != 3 {
				t.Fatalf("the plan has the voters %v, want three", voters)
			}

			for _, id := range returning {
				w.start(w.nodes[id])
			}
			for round := range 20 {
				w.round()
				for _, r := range w.now().Partitions[0].Replicas {
					if r.State != InForce {
						t.Fatalf("in round %d, voter %s is %s", round, r.ID, r.State)
					}
				}
			}
			if voters := w.now().Target.Voters; len(voters) != MaxVoters {
				t.Errorf("the plan has the voters %v, want all five", voters)
			}
		})
	}
}
