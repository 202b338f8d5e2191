package node_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node that applies slowly after a restart gets its leadership back only when it has caught up.
func TestRestartedNodeLeadsOnlyAfterItsReplay(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		AwaitThreeReplicas(t, nodes[0])
		bucket, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		part := bucket.Root.Partition()
		preferred := nodes[0].Parts.Cluster.State().Target.Of(part)[0]
		at := slices.IndexFunc(nodes, func(n *Node) bool { return control.NodeID(n.Config.NodeID) == preferred })
		cfg, other := nodes[at].Config, nodes[(at+1)%3]
		Must(t, nodes[at].Close())
		for i := range 400 {
			Must(t, PutResent(t, other, "box", fmt.Sprint("k", i), nil))
		}

		var slow atomic.Bool
		slow.Store(true)
		defer slow.Store(false)
		cfg.Join = []string{other.Config.Peer}
		cfg.Applied = func(id object.PartitionID) {
			for began := time.Now(); id == part && slow.Load() && time.Since(began) < 10*time.Second; {
				time.Sleep(100 * time.Millisecond)
			}
		}
		var restarted *Node
		var opening sync.WaitGroup
		opening.Go(func() { restarted = OpenMember(t, cfg) })
		for range 40 {
			began := time.Now()
			if err := PutResent(t, other, "box", "probe", nil); err != nil || time.Since(began) > 3*time.Second {
				t.Fatalf("a write through another node took %v: %v", time.Since(began), err)
			}
			time.Sleep(500 * time.Millisecond)
		}
		slow.Store(false)
		opening.Wait()
		WaitFor(t, "the leadership to return", func() bool { return slices.Contains(restarted.LedPartitions(), part) })
	})
}
