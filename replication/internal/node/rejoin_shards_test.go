package node_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

// clusterWithShards has objects under rs:2+1 in the bucket "box".
func clusterWithShards(t *testing.T, count int) ([]*Node, ObjectSet) {
	nodes := Members(t, count, func(_ int, cfg *Config) {
		cfg.Logger, cfg.Partitions, cfg.Env.ChunkGroups, cfg.ChunkSize = nil, 2, 16, 64<<10
	})
	AwaitReplicas(t, nodes[0], count, 3)
	AwaitPlacement(t, nodes[0], 3, nodes...)
	BucketWithScheme(t, nodes[0], "box", MustScheme(t, "rs:2+1"))
	objects := ObjectSet{}
	for i := range 30 {
		objects.Put(t, nodes[0], fmt.Sprint(i), 40_000)
	}
	return nodes, objects
}

func rejoinWithoutMetadata(t *testing.T, cfg Config, through *Node) *Node {
	Must(t, os.RemoveAll(cfg.MetadataPath))
	rejoin(t, cfg, through.Config.Peer)
	return OpenMember(t, cfg)
}

func awaitShardsInTheirSlots(t *testing.T, nodes []*Node) {
	t.Helper()
	AwaitPlacement(t, nodes[0], 3, nodes...)
	for _, c := range LiveChunks(t, nodes[0]) {
		WaitFor(t, "three different shards", func() bool {
			_, quorum, _ := nodes[0].Parts.Repair.Copies.Survey(t.Context(), chunks.FromRef(c))
			return quorum
		})
	}
	AwaitOverview(t, nodes[0], "no lost chunks", func(o *replication.Overview) bool { return o.Progress.LostChunks == 0 })
}

// A recovery forgets which slots the lost nodes had, so they return to others.
func TestShardsThatRejoinAfterARecoveryCompleteTheirChunks(t *testing.T) {
	for name, both := range map[string]bool{"both rejoin": true, "one is replaced": false} {
		SimulateCase(t, name, func(t *testing.T) {
			nodes, objects := clusterWithShards(t, 3)
			AwaitApplied(t, nodes...)
			CloseAll(t, nodes...)
			cfg := nodes[0].Config
			Must(t, replication.Recover(t.Context(), cfg.Config, PlanOf(t, []control.NodeID{"n2", "n3"}, ReportOf(t, cfg))))
			nodes[0] = OpenMember(t, cfg)
			nodes[2] = rejoinWithoutMetadata(t, nodes[2].Config, nodes[0])
			AwaitPlacement(t, nodes[0], 2, nodes[0], nodes[2])
			objects.Check(t, nodes[0])
			report, err := nodes[0].Check(t.Context())
			Must(t, err)
			if len(report.Damaged) > 0 {
				t.Errorf("the check calls readable files damaged: %q", report.Damaged)
			}
			if both {
				nodes[1] = rejoinWithoutMetadata(t, nodes[1].Config, nodes[0])
			} else {
				nodes[1] = JoinNode(t, nodes[0], "n4")
			}
			awaitShardsInTheirSlots(t, nodes)
			objects.Check(t, nodes[1])
		})
	}
}

func TestRemovedNodeRejoinsWithItsShards(t *testing.T) {
	for name, count := range map[string]int{"no spare node": 3, "a spare node": 4} {
		SimulateCase(t, name, func(t *testing.T) {
			nodes, objects := clusterWithShards(t, count)
			Must(t, nodes[2].Close())
			Eventually(t, "the removal", func() error { return nodes[0].Remove(t.Context(), "n3") })
			nodes[2] = rejoinWithoutMetadata(t, nodes[2].Config, nodes[0])
			objects.Check(t, nodes[2])
			awaitHealed(t, nodes[2], 0)
			awaitShardsInTheirSlots(t, nodes)
			objects.Check(t, nodes[1])
		})
	}
}
