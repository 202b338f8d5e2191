package cluster_test

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/access"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// TestZoneAtTheJoin: a node says where it stands and how much it takes when it comes; what the
// cluster is told afterwards outlives its next start. Who is in the same zone is asked first.
func TestZoneAtTheJoin(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		zones := []string{"a", "b", "a"}
		nodes := Members(t, 3, func(i int, cfg *Config) { cfg.Zone, cfg.Weight = zones[i], uint32(10*(i+1)) })
		last := nodes[2]
		Eventually(t, "every node knows the zones", func() error {
			s := last.Parts.Cluster.State()
			for i := range s.Nodes {
				if len(s.Nodes) != 3 || s.Nodes[i].Zone != zones[i] || s.Nodes[i].Weight != uint32(10*(i+1)) {
					return fmt.Errorf("%+v", s.Nodes)
				}
			}
			return nil
		})
		s := last.Parts.Cluster.State()
		if last.Parts.Cluster.Distance(s, "n1") != 0 || last.Parts.Cluster.Distance(s, "n2") != 1 || last.Parts.Cluster.Distance(s, "n3") != 0 || last.Parts.Cluster.Distance(s, "n9") != 1 {
			t.Error("the distances are wrong")
		}
		places := []access.Place{{Node: "n2"}, {Node: "n1"}, {Node: "n3"}}
		if last.Parts.Cluster.NearFirst(s, places); places[0].Node != "n1" || places[2].Node != "n2" {
			t.Errorf("asked in this order: %v", places)
		}
		if err := last.SetZone(t.Context(), "n3", "b"); err != nil {
			t.Fatal(err)
		}
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		last = OpenMember(t, last.Config)
		Eventually(t, "the zone that was set", func() error {
			if z := last.Parts.Cluster.State().Node("n3").Zone; z != "b" {
				return fmt.Errorf("it is %q", z)
			}
			return nil
		})
	})
}
