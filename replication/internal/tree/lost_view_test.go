package tree_test

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// A node reads a partition that it has no replica of in several calls to one other node.
func TestReadsOutliveTheNodeThatServesTheirView(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 5, 3, 2)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		MustPut(t, nodes[0], "d/file", []byte("content"))

		for round := range 3 * len(nodes) { // not every stop falls between two calls of a view
			i := round % len(nodes)
			victim, closed := nodes[i], make(chan struct{})
			var readers sync.WaitGroup
			for _, n := range slices.Delete(slices.Clone(nodes), i, i+1) {
				for reader := range 4 {
					pauses := rand.New(rand.NewPCG(uint64(round), uint64(reader)))
					readers.Go(func() { readUntil(t, n, pauses, closed) })
				}
			}
			Must(t, victim.Close())
			close(closed)
			readers.Wait()
			nodes[i] = OpenMember(t, victim.Config)
			AwaitReplicas(t, nodes[i], 5, 3)
		}
	})
}

func readUntil(t *testing.T, n *Node, pauses *rand.Rand, end <-chan struct{}) {
	for {
		if _, err := n.Stat(t.Context(), "box", "d/file"); err != nil {
			t.Errorf("stat: %v", err)
		}
		if _, err := n.List(t.Context(), "box", replication.ListOptions{Limit: 10}); err != nil {
			t.Errorf("list: %v", err)
		}
		select {
		case <-end:
			return
		case <-time.After(1 + time.Duration(pauses.Int64N(int64(sim.Latency)))): // spreads the readers, and lets the clock advance
		}
	}
}
