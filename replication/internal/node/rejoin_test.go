package node_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// wantRefusal checks that a node does not start, for a reason.
func wantRefusal(t *testing.T, cfg Config, reason string) {
	t.Helper()
	n, err := Open(t.Context(), cfg)
	if err == nil {
		_ = n.Close()
	}
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Fatalf("the start returns %v, want %q", err, reason)
	}
}

func rejoin(t *testing.T, cfg Config, through ...string) {
	t.Helper()
	cfg.Join = through
	_, err := replication.Rejoin(cfg.Config, false)
	Must(t, err)
}

func TestRejoinedNodeFetchesOnlyWhatItMissed(t *testing.T) {
	for name, removed := range map[string]bool{"a member": false, "a removed node": true} {
		SimulateCase(t, name, func(t *testing.T) {
			objects := ObjectSet{}
			nodes := ThreeNodesWith(t, objects, 20)
			cfg := nodes[0].Config // of the founder, which has no address to join
			Must(t, nodes[0].Close())
			Must(t, os.RemoveAll(cfg.MetadataPath))
			if removed {
				Eventually(t, "the removal", func() error { return nodes[1].Remove(t.Context(), "n1") })
			}
			objects.Put(t, nodes[1], "missed", 50_000)
			Must(t, nodes[1].Delete(t.Context(), "box", "first/0", replication.Conditions{}))
			delete(objects, "first/0")

			wantRefusal(t, cfg, "bucketdb cluster rejoin")
			rejoin(t, cfg)
			wantRefusal(t, cfg, "--join")
			Must(t, os.Remove(filepath.Join(cfg.MetadataPath, "REJOINING")))
			wantRefusal(t, cfg, "--join")
			Must(t, os.RemoveAll(cfg.MetadataPath))
			rejoin(t, cfg, nodes[1].Config.Peer)
			nodes[0] = OpenMember(t, cfg)
			if !nodes[0].Parts.Cluster.Rejoining.Load() || !nodes[0].Parts.Cluster.GCPaused() {
				t.Error("the node may delete chunks before it has caught up")
			}
			awaitHealed(t, nodes[0], 0)
			AwaitPlacement(t, nodes[0], 3, nodes...)
			live := AwaitCopies(t, nodes)
			WaitFor(t, "the orphans to go", func() bool { return CountChunks(t, nodes[0]) == 19*3+1 })
			if got := nodes[0].ChunkStatus(); got.Repaired > 1 || got.Dropped > 0 {
				t.Errorf("of %d chunks, the node has fetched %d and dropped %d", len(live), got.Repaired, got.Dropped)
			}
			Must(t, nodes[1].Close())
			objects.Check(t, nodes[0])
		})
	}
}

// The moves back to the node may take any time. It must collect garbage meanwhile, and keep their chunks.
func TestRejoinEndsBeforeTheChunkGroupsHaveReturned(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodesWith(t, ObjectSet{}, 20)
		cfg := nodes[2].Config
		Must(t, nodes[2].Close())
		Eventually(t, "the removal", func() error { return nodes[0].Remove(t.Context(), "n3") })
		wantRefusal(t, cfg, "bucketdb cluster rejoin --replace")
		Must(t, os.RemoveAll(cfg.MetadataPath))
		isAway := func(g placement.Group) bool { return !g.Includes("n3") }
		WaitFor(t, "its slots to go", func() bool {
			return !slices.ContainsFunc(ControlOf(t, nodes[0]).Layout(3).Groups, func(g placement.Group) bool { return !isAway(g) })
		})
		_, err := nodes[0].Configure(t.Context(), func(s *replication.Settings) { s.GroupMoves, s.RepairRate = 1, control.LeastRate })
		Must(t, err)
		for i := range 1200 { // a nearly empty cluster would move all groups at once
			MustPut(t, nodes[0], "small", []byte{byte(i)})
		}
		MustPut(t, nodes[0], "missed", RandomBytes(1, 8<<20))
		rejoin(t, cfg)
		n := OpenMember(t, cfg)
		awaitHealed(t, n, 0)
		_, err = n.Parts.Repair.DropMoved(t.Context())
		Must(t, err)
		if !slices.ContainsFunc(ControlOf(t, n).Layout(3).Groups, isAway) || n.Parts.Cluster.GCPaused() {
			t.Error("the node has waited for all chunk groups")
		}
		if dropped := n.ChunkStatus().Dropped; dropped > 0 {
			t.Errorf("the node has dropped %d chunks that it will need", dropped)
		}
	})
}

func TestRejoinRefusesTheDisksOfOthers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, other := ThreeNodesWith(t, ObjectSet{}, 2), JoinNode(t, nil, "other")
		cfg := nodes[2].Config
		refused := func(cfg Config, replace bool, reason string) {
			t.Helper()
			if _, err := replication.Rejoin(cfg.Config, replace); err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("rejoining returns %v, want %q", err, reason)
			}
		}
		refused(cfg, true, "another bucketdb process")
		Must(t, nodes[2].Close())
		refused(cfg, false, "already has")
		unmounted := cfg
		unmounted.StoragePaths = []string{cfg.StoragePaths[0], t.TempDir()}
		refused(unmounted, true, "mount the disk")
		_, err := replication.Rejoin(cfg.Config, true)
		Must(t, err)

		elsewhere, renamed := cfg, cfg
		elsewhere.Join, renamed.NodeID = []string{other.Config.Peer}, "n4"
		wantRefusal(t, elsewhere, "another cluster")
		wantRefusal(t, renamed, "--id n3")
		if got := len(StoredChunks(t, cfg.StoragePaths[0])); got != 6 || len(ControlOf(t, other).Nodes) != 1 {
			t.Errorf("the disk has %d chunks of 6, and the other cluster %d nodes", got, len(ControlOf(t, other).Nodes))
		}
		Must(t, other.Close())
		refused(other.Config, true, "the only metadata")
		mixed := cfg
		mixed.StoragePaths = []string{cfg.StoragePaths[0], other.Config.StoragePaths[0]}
		refused(mixed, false, "different nodes")

		mixed.StoragePaths = other.Config.StoragePaths
		rejoin(t, mixed)
		wantRefusal(t, mixed, "another cluster")
		rejoin(t, cfg)
		n := OpenMember(t, cfg)
		awaitHealed(t, n, 0)
		if n.FailedDisks() > 0 {
			t.Error("the node misses the disks of the refused attempt")
		}
	})
}

func TestMetadataDiskThatReturnsAfterARejoinIsRebuilt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		objects := ObjectSet{}
		nodes := ThreeNodesWith(t, objects, 2)
		old, spare := nodes[2].Config, nodes[2].Config
		spare.MetadataPath = t.TempDir()
		Must(t, nodes[2].Close())
		rejoin(t, spare)
		n := OpenMember(t, spare)
		awaitHealed(t, n, 0)
		objects.Put(t, n, "meanwhile", 100_000)
		abandoned := replicasOf(t, n, "n3")
		Must(t, n.Close())
		n = OpenMember(t, old)
		ownControl := func(is func(control.Replica) bool) func() bool {
			return func() bool { return slices.ContainsFunc(ControlOf(t, nodes[0]).Partitions[0].Replicas, is) }
		}
		WaitFor(t, "the newer replica to be lost", ownControl(func(r control.Replica) bool { return r.Lost }))
		Must(t, n.Close())
		WaitFor(t, "its removal", ownControl(func(r control.Replica) bool { return r.State == control.Removed }))
		n = OpenMember(t, spare) // and back again
		objects.Check(t, n)
		WaitFor(t, "new replicas", func() bool {
			now := replicasOf(t, n, "n3")
			return len(now) == len(abandoned) && !slices.ContainsFunc(now, func(id string) bool { return slices.Contains(abandoned, id) })
		})
		Must(t, nodes[0].Close())
		objects.Check(t, n)
	})
}

// A replica whose disk returns after it was declared lost still has its vote, and can be elected.
func TestLostReplicaThatLeadsIsReplaced(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		objects := ObjectSet{}
		nodes := ThreeNodesWith(t, objects, 2)
		AwaitPlannedLeaders(t, nodes)
		leader := LeaderOf(t, nodes, 2)
		lost := leader.Parts.Coord.Include(2).Local().ID
		result, err := leader.Parts.Coord.ProposeControl(t.Context(), &control.Command{Lost: &control.Lost{Partition: 2, Replica: lost}})
		if Must(t, err); result.Failed {
			t.Fatalf("%+v", result)
		}
		WaitFor(t, "a new replica", func() bool {
			return slices.ContainsFunc(ControlOf(t, nodes[0]).Partitions[2].Replicas, func(r control.Replica) bool {
				return r.ID.Node == lost.Node && r.ID != lost && r.State == control.InForce
			})
		})
		for _, n := range nodes {
			objects.Check(t, n)
		}
	})
}
