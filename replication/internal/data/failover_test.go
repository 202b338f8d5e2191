package data_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// failoverCluster has the bucket "box" with objects of one chunk each, and gives nodes up quickly.
func failoverCluster(t *testing.T, count, rf int, scheme string) ([]*Node, ObjectSet) {
	nodes := Members(t, count, func(_ int, cfg *Config) {
		cfg.Logger, cfg.ReplicationFactor, cfg.Partitions, cfg.Env.ChunkGroups, cfg.ChunkSize = nil, rf, 2, 16, 64<<10
	})
	AwaitReplicas(t, nodes[0], count, rf)
	AwaitPlacement(t, nodes[0], 3, nodes...)
	s, err := object.ParseScheme(scheme)
	Must(t, err)
	BucketWithScheme(t, nodes[0], "box", s)
	wrote := ObjectSet{}
	putSome(t, nodes[0], wrote, "old")
	_, err = nodes[0].Configure(t.Context(), func(s *replication.Settings) { s.GoneAfter = 3 * time.Second })
	Must(t, err)
	time.Sleep(time.Second) // the copies beyond the quorum arrive
	return nodes, wrote
}

func putSome(t *testing.T, n *Node, wrote ObjectSet, prefix string) {
	t.Helper()
	for i := range 40 {
		wrote.Put(t, n, fmt.Sprintf("%s%02d", prefix, i), 40_000)
	}
}

// giveUp stops nodes, and waits until n knows that all their slots have failed over.
func giveUp(t *testing.T, n *Node, lost ...*Node) {
	t.Helper()
	for _, x := range lost {
		Must(t, x.Close())
	}
	for _, x := range lost {
		WaitFor(t, "the failover", func() bool {
			return countGroups(n, func(g placement.Group) bool { return slices.Contains(g.Holders, control.NodeID(x.NodeID())) }) == 0
		})
	}
}

func countGroups(n *Node, counts func(placement.Group) bool) (groups int) {
	for _, g := range n.Parts.Cluster.State().Layout(3).Groups {
		if counts(g) {
			groups++
		}
	}
	return groups
}

func isRebuilding(g placement.Group) bool { return g.Former != nil }

// splitOff returns two nodes that are both among ids, and the others.
func splitOff(nodes []*Node, ids []control.NodeID) (two, rest []*Node) {
	for _, n := range nodes {
		if slices.Contains(ids[:2], control.NodeID(n.NodeID())) {
			two = append(two, n)
		} else {
			rest = append(rest, n)
		}
	}
	return two, rest
}

// splitOffHolders returns two nodes that share a chunk, and the others.
func splitOffHolders(t *testing.T, nodes []*Node) (two, rest []*Node) {
	return splitOff(nodes, ControlOf(t, nodes[0]).Layout(3).Locate(LiveChunks(t, nodes[0])[0].ID).Holders(nil))
}

func setRepairRate(t *testing.T, n *Node, rate int64) {
	_, err := n.Configure(t.Context(), func(s *replication.Settings) { s.RepairRate = rate })
	Must(t, err)
}

func TestThreeOfFiveNodesRebuildAllCopies(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, wrote := failoverCluster(t, 5, 5, object.DefaultScheme.String())
		lost, nodes := splitOffHolders(t, nodes)
		giveUp(t, nodes[0], lost...)
		putSome(t, nodes[0], wrote, "new")
		AwaitPlacement(t, nodes[0], 3, nodes...)
		AwaitCopies(t, nodes)
		for _, n := range lost {
			Must(t, nodes[0].Remove(t.Context(), n.NodeID()))
		}
		wrote.Check(t, nodes[1])
	})
}

// No node is left for the slots of width 5, whose retirement waits for the lost nodes.
func TestLostNodesAreRemovedOnceTheirWidthIsUnused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, wrote := failoverCluster(t, 5, 5, "rs:3+2")
		n := nodes[0]
		giveUp(t, n, nodes[3:]...)
		if err := n.Remove(t.Context(), "n4"); !object.IsKind(err, object.KindBusy) || !strings.Contains(err.Error(), "new names") {
			t.Fatalf("removing a node whose shards may be needed: %v", err)
		}
		_, err := n.SetScheme(t.Context(), "box", object.DefaultScheme)
		Must(t, err)
		for key, body := range wrote {
			wrote.Put(t, n, key, len(body))
		}
		for _, lost := range nodes[3:] {
			Eventually(t, "the removal", func() error { return n.Remove(t.Context(), lost.NodeID()) })
		}
		WaitFor(t, "the width to be retired", func() bool { return n.LocalControl().Layout(5) == nil })
		wrote.Check(t, nodes[1])
	})
}

// The node that returns takes its slots back, and fetches only what it has missed.
func TestShardsGoToSpareNodesBeforeTheRebuild(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, wrote := failoverCluster(t, 4, 3, "rs:2+1")
		setRepairRate(t, nodes[0], control.LeastRate)
		giveUp(t, nodes[0], nodes[3])
		putSome(t, nodes[0], wrote, "new")
		wrote.Check(t, nodes[1])
		if o, err := nodes[0].View(t.Context()); err != nil || o.Progress.ShortGroups == 0 || o.Progress.Done() || o.Tolerance.Losses > 0 {
			t.Fatalf("during the rebuild: %+v, %v", o, err)
		}

		slots := countGroups(nodes[0], isRebuilding)
		nodes[3] = OpenMember(t, nodes[3].Config)
		WaitFor(t, "the slots to return", func() bool {
			return countGroups(nodes[0], func(g placement.Group) bool { return slices.Contains(g.Holders, "n4") }) >= slots
		})
		wrote.Check(t, nodes[3])
		setRepairRate(t, nodes[0], 0)
		AwaitPlacement(t, nodes[0], 3, nodes...)
		if got := nodes[3].ChunkStatus().Repaired; got > 40 {
			t.Errorf("the node fetched %d shards, but has missed at most 40", got)
		}
		Must(t, nodes[0].Close())
		wrote.Check(t, nodes[3])
	})
}

func TestNodeThatReturnsAfterTheRebuildFetchesNothing(t *testing.T) {
	for _, scheme := range []string{"replicated:3", "rs:2+1"} {
		SimulateCase(t, scheme, func(t *testing.T) {
			nodes, wrote := failoverCluster(t, 5, 3, scheme)
			giveUp(t, nodes[0], nodes[4])
			AwaitPlacement(t, nodes[0], 3, nodes[:4]...)
			nodes[4] = OpenMember(t, nodes[4].Config)
			AwaitPlacement(t, nodes[0], 3, nodes...)
			if got := nodes[4].ChunkStatus(); got.Repaired+got.Dropped > 0 {
				t.Errorf("the node has missed nothing, but reports %+v", got)
			}
			Must(t, nodes[0].Close())
			wrote.Check(t, nodes[4])
		})
	}
}

// strand loses two nodes under rs:2+1, and returns the keys that only they can complete.
func strand(t *testing.T) (nodes, lost []*Node, wrote ObjectSet, stranded []string) {
	nodes, wrote = failoverCluster(t, 5, 5, "rs:2+1")
	lost, nodes = splitOffHolders(t, nodes)
	giveUp(t, nodes[0], lost...)
	putSome(t, nodes[0], wrote, "new")
	for key, want := range wrote {
		if err := readBack(t.Context(), nodes[0], key, want); err != nil {
			assert.Kind(t, err, object.KindUnavailable)
			stranded = append(stranded, key)
		}
	}
	slices.Sort(stranded)
	AwaitOverview(t, nodes[0], "all else to be rebuilt", func(o *replication.Overview) bool {
		return o.Progress.LostChunks == int64(2*len(stranded)) && o.Progress.ShortChunks == 0
	})
	time.Sleep(5 * time.Second) // for a mistaken report to take effect
	for _, n := range nodes {
		_, err := n.Parts.Repair.DropMoved(t.Context())
		Must(t, err)
		Must(t, n.Parts.Orphans.AuditOnce(t.Context()))
	}
	report, err := nodes[0].Check(t.Context())
	Must(t, err)
	if len(stranded) == 0 || !slices.EqualFunc(report.Damaged, stranded, strings.Contains) {
		t.Fatalf("the check names %q, want %q", report.Damaged, stranded)
	}
	assert.Kind(t, nodes[0].Remove(t.Context(), lost[0].NodeID()), object.KindBusy)
	return nodes, lost, wrote, stranded
}

func TestReturningNodeCompletesLostChunks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, lost, wrote, _ := strand(t)
		nodes = append(nodes, OpenMember(t, lost[0].Config))
		AwaitPlacement(t, nodes[0], 3, nodes...)
		wrote.Check(t, nodes[0])
		Must(t, nodes[0].Remove(t.Context(), lost[1].NodeID()))
		AwaitOverview(t, nodes[0], "no lost chunks", func(o *replication.Overview) bool { return o.Progress.LostChunks == 0 })
	})
}

func TestReplacingDamagedFilesEndsTheRebuild(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, lost, wrote, stranded := strand(t)
		for _, key := range stranded {
			wrote.Put(t, nodes[0], key, 40_000)
		}
		AwaitPlacement(t, nodes[0], 3, nodes...)
		for _, n := range lost {
			Must(t, nodes[0].Remove(t.Context(), n.NodeID()))
		}
		wrote.Check(t, nodes[1])
	})
}

func TestOwnerWithoutMajorityKeepsAllFormerHolders(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, wrote := failoverCluster(t, 5, 3, object.DefaultScheme.String())
		lost, nodes := splitOff(nodes, ControlOf(t, nodes[0]).Target.Of(1))
		isNamed := func(g placement.Group) bool { return g.Includes(control.NodeID(lost[0].NodeID())) }
		before := countGroups(nodes[0], isNamed)
		giveUp(t, nodes[0], lost...)
		if _, err := nodes[0].Parts.Repair.CompareOnce(t.Context()); err == nil {
			t.Error("a comparison succeeded without an owner")
		}
		time.Sleep(5 * time.Second)
		if got := countGroups(nodes[0], isNamed); got != before {
			t.Fatalf("%d of %d groups still record the node", got, before)
		}
		nodes = append(nodes, OpenMember(t, lost[0].Config))
		AwaitPlacement(t, nodes[0], 3, nodes...)
		wrote.Check(t, nodes[0])
	})
}

// The owner does not know the chunks of an upload in progress, so its list alone proves nothing.
func TestRebuildWaitsForEarlierUploads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, _ := failoverCluster(t, 4, 3, object.DefaultScheme.String())
		data, result := RandomBytes(1, 2<<20), make(chan error, 1)
		body, feed := io.Pipe()
		defer feed.Close()
		go func() {
			_, err := nodes[0].Put(t.Context(), "box", "slow", body, replication.PutOptions{Size: int64(len(data))})
			result <- err
		}()
		_, err := feed.Write(data[:len(data)-1])
		Must(t, err)
		time.Sleep(time.Second)
		giveUp(t, nodes[0], nodes[3])
		before := countGroups(nodes[0], isRebuilding)
		time.Sleep(12 * time.Second)
		if got := countGroups(nodes[0], isRebuilding); got == 0 || got != before {
			t.Fatalf("%d of %d groups wait for the upload", got, before)
		}
		_, err = feed.Write(data[len(data)-1:])
		Must(t, err)
		Must(t, feed.Close())
		Must(t, <-result)
		AwaitPlacement(t, nodes[0], 3, nodes[:3]...)
		Must(t, MissingAt(LiveChunks(t, nodes[0]), nodes[0].Parts.Repair.Placement, nodes[:3]))
	})
}

// A gone node's late upload leaves its chunks where an earlier map had them.
func TestChunkOutsideItsGroupIsReadAndRepaired(t *testing.T) {
	for _, copies := range []int{1, 3} {
		SimulateCase(t, copies, func(t *testing.T) {
			nodes, wrote := failoverCluster(t, 4, 3, fmt.Sprint("replicated:", copies))
			c := LiveChunks(t, nodes[0])[0]
			var holder *Node
			data := make([]byte, c.Length)
			_, err := nodes[0].Parts.Repair.Copies.ReadAt(t.Context(), chunks.FromRef(c), 0, data)
			Must(t, err)
			for _, n := range nodes {
				if mgr := n.Parts.Repair; mgr.StoresNow(control.NodeID(n.NodeID()), c) {
					holder, err = n, mgr.Store.Delete(t.Context(), c.ID)
				} else {
					_, err = mgr.Store.PutPiecesHash(t.Context(), c.ID, [][]byte{data}, nil)
				}
				Must(t, err)
			}
			wrote.Check(t, holder)
			Eventually(t, "the repair", func() error { return MissingAt(LiveChunks(t, nodes[0]), nodes[0].Parts.Repair.Placement, nodes) })
		})
	}
}
