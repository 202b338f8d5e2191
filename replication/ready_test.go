package replication

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestNodeWithoutMajorityIsNotReady(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := members(t, 3, func(_ int, cfg *Config) { cfg.Partitions = 1 })
		n := nodes[0]
		placed(t, n, 3, nodes...)
		settled(t, n)
		eventually(t, "readiness", n.Ready)
		must(t, nodes[1].Close())
		must(t, nodes[2].Close())
		waitFor(t, "the node to notice that it is cut off", func() bool {
			err := n.Ready()
			return err != nil && strings.Contains(err.Error(), "node n1 is cut off from the majority")
		})
		if st, err := n.Status(t.Context()); err != nil || st.Ready {
			t.Errorf("Status reports ready %t, %v", st.Ready, err)
		}
		openMember(t, nodes[1].cfg)
		eventually(t, "readiness with a majority", n.Ready)
	})
}
