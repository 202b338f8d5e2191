package replication_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

func TestNodeWithoutMajorityIsNotReady(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.Partitions = 1 })
		n := nodes[0]
		AwaitPlacement(t, n, 3, nodes...)
		AwaitThreeReplicas(t, n)
		Eventually(t, "readiness", n.Ready)
		Must(t, nodes[1].Close())
		Must(t, nodes[2].Close())
		WaitFor(t, "the node to notice that it is cut off", func() bool {
			err := n.Ready()
			return err != nil && strings.Contains(err.Error(), "node n1 is cut off from the majority")
		})
		if st, err := n.Status(t.Context()); err != nil || st.Ready {
			t.Errorf("Status reports ready %t, %v", st.Ready, err)
		}
		OpenMember(t, nodes[1].Config)
		Eventually(t, "readiness with a majority", n.Ready)
	})
}
