package tree_test

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// TestCoordinatorVanishesAtEveryStep: the coordinator of each two-partition operation
// vanishes before each of its steps and is closed. The two others settle what it left;
// after it came back the tree is sound at every node. Each node is the coordinator at
// each step, or, quick, from step to step another one.
func TestCoordinatorVanishesAtEveryStep(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c := NewTrio(t)
		ops, turn, rounds := CrashOps(), c.Rng.IntN(len(c.Nodes)), 0
		// Quick: the steps before and after most decisions, and some of the longer operations'.
		for crashAt := need.Size(1+c.Rng.IntN(2), 1); len(ops) > 0; crashAt++ {
			var longer []CrashOp
			for range need.Size(1, len(c.Nodes)) {
				if l := c.Vanish(ops, crashAt, turn%len(c.Nodes)); len(l) > 0 {
					rounds++
					if len(l) > len(longer) {
						longer = l
					}
				}
				turn++
			}
			if ops = longer; crashAt > 2 {
				crashAt += need.Size(c.Rng.IntN(5), 0)
			}
		}
		if rounds < len(c.Nodes) {
			t.Errorf("only %d rounds: not every node had its turn", rounds)
		}
	})
}

// TestLeaderClosedAtEveryStep: before each step of each two-partition operation the node
// that leads the step's partition is closed, every second time while the step is on its
// way. The operation goes on through whoever leads then, or answers that it did not come about.
// Each node is closed at each step, or, quick, from step to step another one.
func TestLeaderClosedAtEveryStep(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c := NewTrio(t)
		ops := CrashOps()
		if !need.Full() { // a few steps of some
			c.Rng.Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })
			ops = ops[:4]
		}
		first := c.Rng.IntN(12)
		turn := first
		for _, op := range ops {
			// Quick: one of the first three, which each has, and each fourth from there.
			for step, more := need.Size(1+c.Rng.IntN(3), 1), true; more; step += need.Size(4, 1) {
				for range need.Size(1, len(c.Nodes)) {
					if more = c.Lead(op, step, turn); !more {
						break
					}
					turn++
				}
			}
		}
		if turn-first < len(c.Nodes) {
			t.Errorf("only %d were closed: not every node had its turn", turn-first)
		}
	})
}
