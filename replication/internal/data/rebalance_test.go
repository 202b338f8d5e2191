package data_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// tightDisk reports its chunk disk as filled by used, out of capacity.
type tightDisk struct {
	vfs.FS
	used, capacity atomic.Int64
}

func (d *tightDisk) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := d.FS.Usage(op, dir)
	if capacity := d.capacity.Load(); op == chunk.OpUsage && capacity > 0 {
		u.FreeBytes = u.TotalBytes / uint64(capacity) * uint64(max(capacity-d.used.Load(), 1))
	}
	return u, err
}

// A node whose disk is full gives away a little, stays put, and takes its share back from a larger disk.
func TestDataLeavesAFullNodeAndReturns(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		disk := &tightDisk{FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}
		nodes := Members(t, 4, func(i int, cfg *Config) {
			if cfg.Logger, cfg.Env.ChunkGroups, cfg.Weight = nil, 64, 1; i == 3 {
				cfg.FS = disk
			}
		})
		AwaitPlacement(t, nodes[0], 3, nodes...)
		BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
		wrote := ObjectSet{}
		for i := range 40 {
			wrote.Put(t, nodes[i%2], fmt.Sprintf("d%d/f", i), 256<<10)
		}
		live := AwaitCopies(t, nodes)
		measure := func() int64 {
			used := int64(0)
			for _, c := range live {
				if has, _ := nodes[3].Parts.Chunks.Has(c.ID); has {
					used += c.Length
				}
			}
			disk.used.Store(used)
			return used
		}
		shed := func() uint8 { measure(); return ControlOf(t, nodes[0]).Node("n4").Shed }
		before := measure()
		disk.capacity.Store(before * 100 / 98)
		WaitFor(t, "data to leave", func() bool { return shed() > 0 && measure() < disk.capacity.Load()*15/16 })
		o := AwaitOverview(t, nodes[0], "the moves to end", func(o *replication.Overview) bool { measure(); return o.Progress.Done() })
		steps := shed()
		for range 45 {
			if time.Sleep(time.Second); shed() != steps {
				t.Fatalf("its share changed from step %d to %d while its disk did not", steps, shed())
			}
		}
		if note := NodeIn(o, "n4").Note; steps > 3 || !strings.Contains(note, "% of the share") {
			t.Errorf("%d steps; the note is %q", steps, note)
		}
		wrote.Check(t, nodes[3])

		disk.capacity.Store(2 * before)
		WaitFor(t, "its share to return", func() bool { return shed() == 0 })
		if o = AwaitOverview(t, nodes[0], "the moves to end", func(o *replication.Overview) bool { return o.Progress.Done() }); NodeIn(o, "n4").Groups != 48 {
			t.Errorf("%+v", NodeIn(o, "n4"))
		}
		AwaitCopies(t, nodes)
	})
}

// Every survivor takes a part of a lost node's chunks.
func TestRepairUsesAllNodes(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 7, func(_ int, cfg *Config) { cfg.Logger, cfg.Env.ChunkGroups, cfg.ChunkSize = nil, 128, 64<<10 })
		AwaitPlacement(t, nodes[0], 3, nodes...)
		AwaitReplicas(t, nodes[0], 5, 3)
		if o, err := nodes[0].View(t.Context()); err != nil || o.Progress.Suggested != 64 {
			t.Errorf("for 7 nodes with 4 partitions: %+v, %v", o, err)
		}
		BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
		ObjectSet{}.Put(t, nodes[0], "f", 1200*64<<10) // enough for chance to spread them evenly
		AwaitCopies(t, nodes)
		Must(t, nodes[6].Close())
		nodes = nodes[:6]
		Eventually(t, "the removal", func() error { return nodes[0].Remove(t.Context(), "n7") })
		AwaitPlacement(t, nodes[0], 3, nodes...)
		AwaitCopies(t, nodes)
		mean := fetched(nodes) / int64(len(nodes))
		for _, n := range nodes {
			if got := n.ChunkStatus().RepairedBytes; got < mean/2 || got > 2*mean {
				t.Errorf("%s fetched %d bytes, the mean is %d", n.NodeID(), got, mean)
			}
		}
	})
}

// A node that receives data follows the load on the others, unless a rate is set, and its estimate is
// about right.
func TestMovesFollowTheLoadAndShowAnEstimate(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const size, slow = 8 << 20, 128 << 10
		first := JoinNode(t, nil, "n1")
		BucketWithScheme(t, first, "box", object.DefaultScheme)
		ObjectSet{}.Put(t, first, "f", size)
		cfg := MemberConfig(t, "n2")
		cfg.Join, cfg.RepairRate, cfg.AdaptiveRepair = []string{first.Config.Peer}, slow, true
		first.BeginRequest()
		first.BeginRequest()
		second := OpenMember(t, cfg)
		rate := func(what string, want int64) {
			t.Helper()
			untilChunks(t, second, what, func(st replication.ChunkStatus) bool { return st.Rate == want && st.Speed > 0 && st.BytesToGo > 0 })
		}
		o := AwaitOverview(t, first, "a quarter to arrive", func(o *replication.Overview) bool { return NodeIn(o, "n2").Chunks.RepairedBytes > size/4 })
		left := size - NodeIn(o, "n2").Chunks.RepairedBytes
		want := time.Duration(left/slow) * time.Second
		if p := o.Progress; p.BytesToGo < left*3/4 || p.BytesToGo > left*5/4 || p.TimeLeft < want*3/4 || p.TimeLeft > want*5/4 {
			t.Errorf("with %d bytes and %v left: %+v", left, want, p)
		}
		rate("the base rate under load", slow)

		_, err := first.Configure(t.Context(), func(s *replication.Settings) { s.RepairRate = slow / 2 })
		Must(t, err)
		first.EndRequest()
		first.EndRequest()
		time.Sleep(3 * time.Second)
		rate("the rate that was set", slow/2)
		_, err = first.Configure(t.Context(), func(s *replication.Settings) { s.RepairRate = 0 })
		Must(t, err)
		rate("the idle rate", 16*slow)
		o = AwaitOverview(t, first, "the end", func(o *replication.Overview) bool { return o.Progress.Done() && o.Progress.Speed == 0 })
		if o.Progress.BytesToGo != 0 || o.Progress.TimeLeft != 0 {
			t.Errorf("%+v", o.Progress)
		}
	})
}

// One client counts in full on every node, however many there are.
func TestRepairSeesTheBusiestNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 3, nil)
		AwaitThreeReplicas(t, nodes[0])
		nodes[0].BeginRequest()
		if busy, _ := nodes[1].Parts.Peers.Survey(); busy != 1 {
			t.Errorf("the load is %v", busy)
		}
	})
}

// tightMetadata reports its metadata disk as nearly full, but far from its reserve.
type tightMetadata struct{ vfs.FS }

func (d tightMetadata) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	if op == disks.OpRead {
		return vfs.Usage{TotalBytes: 100 << 40, FreeBytes: 4 << 40}, nil
	}
	return d.FS.Usage(op, dir)
}

// A nearly full metadata disk is compacted for less than half of its data, and before the next step.
func TestNearlyFullMetadataDiskIsReclaimedBeforeTheNextStep(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const files = 150
		cfg := NewConfig(t)
		cfg.Partitions, cfg.Env.MemTable, cfg.Env.WALSegment, cfg.ReclaimEvery = 1, 2<<20, 0, 5*time.Second
		cfg.FS = tightMetadata{UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}
		n := OpenNode(t, cfg)
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		for i := range files {
			MustPut(t, n, fmt.Sprint(i), RandomBytes(int64(i), object.MaxInline))
		}
		Must(t, n.Parts.Meta.Flush(t.Context()))
		for i := range files / 3 {
			Must(t, n.Delete(t.Context(), "box", fmt.Sprint(3*i), replication.Conditions{}))
		}
		WaitFor(t, "the space to come back", func() bool {
			space, err := n.Parts.Meta.Space()
			return err == nil && space.TableBytes < files*object.MaxInline*5/6
		})
		if n.Parts.GC.NoteDrop(); n.Parts.GC.Steady() {
			t.Error("the disk counts as steady right after a drop")
		}
		WaitFor(t, "the next round", n.Parts.GC.Steady)
	})
}
