package node_test

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestChunksAreLostOnlyOnceTheirDiskIsGivenUp(t *testing.T) {
	for _, fault := range []string{"hung", "missing"} {
		SimulateCase(t, fault, func(t *testing.T) {
			cfg, second := twoDiskNode(t)
			disk, ctx := withFaultyDir(&cfg, second.dir), t.Context()
			if fault == "missing" {
				unmount(t, second.dir)
			}
			n := OpenNode(t, cfg)
			if fault == "hung" {
				defer disk.hang(vfs.AnyOp, nil)()
				awaitDisks(t, n, "ok", "failed")
			}
			time.Sleep(10 * time.Second)
			if s := n.Parts.Repair.Status(); s.Lost != 0 || s.UnderReplicated == 0 {
				t.Errorf("%d chunks are lost, and %d awaited", s.Lost, s.UnderReplicated)
			}
			if report, err := n.Check(ctx); err != nil || len(report.Damaged) > 0 {
				t.Errorf("the check gives files up: %v", err)
			}
			for _, c := range LiveChunks(t, n) {
				if _, err := n.Parts.Repair.Copies.ReadAt(ctx, chunks.FromRef(c), 0, make([]byte, 1)); err != nil {
					assert.Kind(t, err, object.KindUnavailable)
				}
			}
			_, err := replication.ChangeDisks(ctx, cfg.Config, replication.DiskChange{Remove: second.dir})
			Must(t, err)
			WaitFor(t, "the loss to show", func() bool { return n.Parts.Repair.Status().Lost > 0 })
			if report, err := n.Check(ctx); err != nil || len(report.Damaged) == 0 {
				t.Errorf("the check names no lost file: %v", err)
			}
		})
	}
}

// drainable returns four nodes that have box/first, and the second disk of the last.
func drainable(t *testing.T, scheme string) (nodes []*Node, disk *faultyDir) {
	t.Helper()
	nodes = Members(t, 4, func(i int, cfg *Config) {
		if i == 3 {
			disk = withFaultyDir(cfg, withSecondDisk(cfg).dir)
		}
	})
	AwaitPlacement(t, nodes[0], 3, nodes...)
	BucketWithScheme(t, nodes[0], "box", MustScheme(t, scheme))
	WaitFor(t, "chunks on the second disk", func() bool {
		Must(t, PutResent(t, nodes[0], "box", "first", manyChunks(1)))
		return slices.ContainsFunc(AwaitCopies(t, nodes), func(c namespace.ChunkRef) bool {
			info, err := nodes[3].Parts.Chunks.Stat(t.Context(), c.ID)
			return err == nil && info.Dir == disk.dir
		})
	})
	return nodes, disk
}

// hasSlots reports whether the cluster map gives a node any chunk group.
func hasSlots(t *testing.T, via, n *Node) bool {
	for _, l := range ControlOf(t, via).Layouts {
		if slices.ContainsFunc(l.Groups, func(g placement.Group) bool { return g.Includes(placement.NodeID(n.Config.NodeID)) }) {
			return true
		}
	}
	return false
}

func TestDrainWaitsForTheDiskWithTheOnlyCopy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, disk := drainable(t, "replicated:1")
		resume := disk.hang(vfs.AnyOp, nil)
		defer resume()
		awaitDisks(t, nodes[3], "ok", "failed")
		Must(t, nodes[0].Drain(t.Context(), nodes[3].Config.NodeID, false))
		time.Sleep(time.Minute)
		if !hasSlots(t, nodes[0], nodes[3]) {
			t.Fatal("the drain ended without the chunks of the hung disk")
		}
		resume()
		WaitFor(t, "the drain", func() bool { return !hasSlots(t, nodes[0], nodes[3]) })
		CloseAll(t, nodes[3])
		wantSpread(t, nodes[0], "first", 1)
	})
}

func TestDrainWithOtherSourcesPassesAHungDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, disk := drainable(t, "replicated:3")
		resume := disk.hang(vfs.AnyOp, nil)
		defer resume()
		awaitDisks(t, nodes[3], "ok", "failed")
		Must(t, nodes[0].Drain(t.Context(), nodes[3].Config.NodeID, false))
		WaitFor(t, "the drain", func() bool { return !hasSlots(t, nodes[0], nodes[3]) && CountChunks(t, nodes[3]) == 0 })
		AwaitCopies(t, nodes[:3])
		time.Sleep(70 * time.Second) // until the drop task has no retry left
		resume()
		awaitDisks(t, nodes[3], "ok", "ok")
		WaitFor(t, "the drop of the returned disk's chunks", func() bool { return CountChunks(t, nodes[3]) == 0 })
	})
}

func TestListFailsIfItSkipsAnUnreadableDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, second := twoDiskNode(t)
		n := OpenNode(t, cfg)
		second.errno.Store(uintptr(syscall.EIO))
		err := n.Parts.Repair.Copies.List(t.Context(), n.Parts.Cluster.NodeID, copies.Selection{Of: 1, Groups: []int{0}}, func(object.ChunkID) error { return nil })
		assert.Kind(t, err, object.KindUnavailable)
	})
}
