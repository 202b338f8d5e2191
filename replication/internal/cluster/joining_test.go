package cluster_test

import (
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// A node can be ready a moment before the reconciler admits it and plans for it.
func TestClusterIsNotBalancedWhileANodeJoins(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first := TwoNodes(t, nil)[0]
		AwaitOverview(t, first, "balance", func(o *replication.Overview) bool { return o.Progress.Done() })

		var watcher sync.WaitGroup
		defer watcher.Wait()
		watcher.Go(func() {
			for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(sim.Latency) {
				o, err := first.View(t.Context())
				if err != nil {
					continue
				}
				switch n := NodeIn(o, "n3"); {
				case n.State == "up":
					return
				case n.Reachable && o.Progress.Done():
					t.Errorf("the cluster is balanced while n3 is %s (ready: %v)", n.State, n.Ready)
					return
				}
			}
			t.Error("n3 was not admitted")
		})
		JoinNode(t, first, "n3")
	})
}
