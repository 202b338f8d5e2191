package cluster_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// grown raises the number of partitions, and waits until the nodes use them.
func grown(t *testing.T, total int, nodes ...*Node) {
	t.Helper()
	Must(t, nodes[0].Grow(t.Context(), total))
	for _, n := range nodes {
		WaitFor(t, "the partitions to open", func() bool { return n.Parts.Coord.DataPartitions() == total })
	}
}

// useGrowth leaves each command of formats.Growth in the log.
func useGrowth(t *testing.T, n *Node) {
	grown(t, n.Parts.Coord.DataPartitions()+1, n)
	propose := func(c *control.Command) *control.Result {
		r, err := n.Parts.Coord.ProposeControl(t.Context(), c)
		Must(t, err)
		Must(t, r.Err())
		return r
	}
	propose(&control.Command{Shed: &control.Shed{Node: control.NodeID(n.NodeID()), Steps: 1, Epoch: ControlOf(t, n).Epoch}})
	Must(t, n.Parts.Buckets.EnsurePlacement(t.Context(), MustScheme(t, "replicated:1")))
	since := propose(&control.Command{Retire: &control.Retire{Width: 1}}).Epoch
	propose(&control.Command{Retire: &control.Retire{Width: 1, Since: since}})
}

// dirFrom creates directories until one is in a partition from first on.
func dirFrom(t *testing.T, n *Node, first object.PartitionID) string {
	t.Helper()
	for i := range 200 {
		dir := fmt.Sprintf("from%d-%d", first, i)
		if MustPut(t, n, dir+"/f", []byte(dir)).Inode.ID.Partition() >= first {
			return dir
		}
	}
	t.Fatalf("no directory was created in a partition from %d on", first)
	return ""
}

// Two clients write and rename directories while partitions are added and a node is down. The
// partitions open only when it is back, and a node that joins later needs no flag.
func TestPartitionsAreAddedUnderLoad(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.Logger = nil })
		AwaitThreeReplicas(t, nodes[0])
		BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
		var stop atomic.Bool
		var clients sync.WaitGroup
		written := []ObjectSet{{}, {}}
		for c, n := range nodes[:2] {
			clients.Go(func() {
				for i := 0; !stop.Load(); i++ {
					from, to := fmt.Sprintf("c%d/new%d/", c, i), fmt.Sprintf("c%d/d%d/", c, i)
					err := PutResent(t, n, "box", from+"f", []byte(to))
					if err == nil {
						err = Resend(t.Context(), NewToken(), func(ctx context.Context) error {
							return n.RenameObject(ctx, "box", from, "box", to, replication.RenameFlags{})
						})
					}
					if err != nil {
						t.Error(err)
						return
					}
					written[c][to+"f"] = to
					time.Sleep(200 * time.Millisecond)
				}
			})
		}
		Must(t, nodes[0].Grow(t.Context(), 10))
		WaitFor(t, "a first new replica", func() bool { return len(ControlOf(t, nodes[0]).Partitions[10].Replicas) > 1 })
		Must(t, nodes[2].Close())
		time.Sleep(8 * time.Second)
		if o := AwaitOverview(t, nodes[0], "an overview", func(*replication.Overview) bool { return true }); o.Progress.Adding != 6 || o.Progress.Done() || nodes[0].Parts.Coord.DataPartitions() != 4 {
			t.Fatalf("without a node: %+v", o.Progress)
		}
		nodes[2] = OpenMember(t, nodes[2].Config)
		grown(t, 10, nodes...) // a repeat
		time.Sleep(3 * time.Second)
		stop.Store(true)
		clients.Wait()
		AwaitThreeReplicas(t, nodes[0])
		assert.Kind(t, nodes[1].Grow(t.Context(), 9), object.KindInvalid)
		assert.Kind(t, nodes[1].Grow(t.Context(), object.MaxPartitions), object.KindInvalid)

		cfg := MemberConfig(t, "n4")
		cfg.Join, cfg.Partitions = []string{nodes[0].Config.Peer}, 64
		joiner := OpenMember(t, cfg)
		dirFrom(t, joiner, 5)
		maps.Copy(written[0], written[1])
		written[0].Check(t, joiner)
		CheckWholeAtRest(t, joiner)
	})
}

// Partitions whose first replica was on a lost node start again on the others.
func TestFormingPartitionsSurviveTheLossOfTheirFounder(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 4, func(_ int, cfg *Config) { cfg.Logger = nil })
		AwaitReplicas(t, nodes[0], 4, 3)
		AwaitPlacement(t, nodes[0], 3)
		Must(t, nodes[0].Grow(t.Context(), 12))
		var lost control.NodeID
		for lost == "" {
			for _, p := range ControlOf(t, nodes[0]).Partitions[5:] {
				if len(p.Replicas) == 1 && p.Replicas[0].ID.Node != "n1" {
					lost = p.Replicas[0].ID.Node
				}
			}
			time.Sleep(time.Millisecond)
		}
		at := slices.IndexFunc(nodes, func(n *Node) bool { return n.NodeID() == string(lost) })
		Must(t, nodes[at].Close())
		nodes = slices.Delete(nodes, at, at+1)
		Eventually(t, "the removal", func() error { return nodes[0].Remove(t.Context(), string(lost)) })
		grown(t, 12, nodes...)
		AwaitThreeReplicas(t, nodes[0])
	})
}

// A new partition refuses what the others refuse: an old path, a fenced attempt, an ended session.
func TestNewPartitionsInherit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		old := n.Parts.Coord.DataPartitions()
		MustPut(t, n, "a/f", []byte("f"))
		Must(t, n.Parts.Rename.RaiseEpochs(ctx, 7))
		_, retry := Attempts(ctx)
		_, err := n.Put(retry, "box", "a/g", strings.NewReader("g"), replication.PutOptions{Size: 1})
		Must(t, err)
		ended := types.RandomID()
		_, err = n.Parts.Coord.Apply(ctx, object.Control, &namespace.Command{EndSessions: &namespace.EndSessions{Sessions: []object.ClientID{ended}}})
		Must(t, err)

		grown(t, old+2, n)
		added := object.PartitionID(old + 2)
		propose := func(c namespace.Command) *namespace.Result {
			c.Unstray = &namespace.Unstray{}
			r, err := n.Parts.Coord.Propose(ctx, added, &c)
			Must(t, err)
			return r
		}
		if r := propose(namespace.Command{Epoch: 6}); !r.Again {
			t.Errorf("a path from before a rename: %+v", r)
		}
		if r := propose(namespace.Command{Token: n.Parts.MutationOf(retry).LogToken()}); !r.Fenced {
			t.Errorf("a late first attempt: %+v", r)
		}
		if r := propose(namespace.Command{Token: &namespace.Token{Session: ended, Seq: 1}}); r.Kind != object.KindSessionEnded {
			t.Errorf("an ended session: %+v", r)
		}
		Must(t, n.Parts.Coord.InView(ctx, added, func(v *namespace.View) error {
			if marks, err := v.Marks(); err != nil || marks.Any() {
				return fmt.Errorf("its labels are not trusted: %+v, %w", marks, err)
			}
			return nil
		}))
	})
}

// A snapshot and a quota from before the partitions were added stay right, also after a restart with
// the old flag.
func TestSnapshotsAndQuotasSpanAddedPartitions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		old := n.Parts.Coord.DataPartitions()
		MustPut(t, n, "a/f", []byte("before"))
		_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: 1 << 20})
		Must(t, err)
		_, err = n.CreateSnapshot(ctx, "box", "first")
		Must(t, err)
		grown(t, 2*old, n)
		dir := dirFrom(t, n, object.PartitionID(old+1))
		_, err = n.CreateSnapshot(ctx, "box", "second")
		Must(t, err)
		MustPut(t, n, dir+"/f", []byte("later"))
		Must(t, n.Close())

		n = OpenNode(t, n.Config)
		if n.Parts.Coord.DataPartitions() != 2*old {
			t.Fatalf("%d partitions after a restart", n.Parts.Coord.DataPartitions())
		}
		if first, second := ReadSnapshot(t, n, "first", "a/f"), ReadSnapshot(t, n, "second", dir+"/f"); string(first) != "before" || string(second) != dir {
			t.Errorf("the snapshots have %q and %q", first, second)
		}
		MustPut(t, n, dir+"/large", RandomBytes(1, 700<<10))
		_, err = n.Put(ctx, "box", "a/large", strings.NewReader(string(RandomBytes(2, 700<<10))), replication.PutOptions{Size: 700 << 10})
		assert.Kind(t, err, object.KindQuota)
		CheckWholeAtRest(t, n)
	})
}

// A recovery keeps the partitions that were added, and finishes those that were forming.
func TestRecoveryWhilePartitionsAreAdded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.Logger = nil })
		AwaitThreeReplicas(t, nodes[0])
		BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
		grown(t, 6, nodes...)
		dir := dirFrom(t, nodes[0], 5)
		AwaitApplied(t, nodes...)
		Must(t, nodes[0].Grow(t.Context(), 12))
		WaitFor(t, "a founder", func() bool { return len(ControlOf(t, nodes[0]).Partitions[12].Replicas) > 0 })
		CloseAll(t, nodes...)
		cfg := nodes[0].Config
		plan := PlanOf(t, []control.NodeID{"n2", "n3"}, ReportOf(t, cfg))
		older := *plan
		older.Partitions = plan.Partitions[:5]
		if err := replication.Recover(t.Context(), cfg.Config, &older); !object.IsKind(err, object.KindConflict) || !strings.Contains(err.Error(), "has partition 5") {
			t.Fatalf("a plan without the added partitions: %v", err)
		}
		Must(t, replication.Recover(t.Context(), cfg.Config, plan))
		n := OpenMember(t, cfg)
		grown(t, 12, n)
		ObjectSet{dir + "/f": dir}.Check(t, n)
		dirFrom(t, n, 7)
	})
}

// A width stays while a bucket, a chunk or an upload uses it. Then it goes, and a drain ends.
func TestWidthIsRetiredWithItsLastChunk(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := NodesOf(t, 4, 3, 4), t.Context()
		n, coded := nodes[1], MustScheme(t, "rs:3+1")
		BucketWithScheme(t, n, "box", coded)
		stays := func(why string) {
			t.Helper()
			if time.Sleep(35 * time.Second); ControlOf(t, n).Layout(4) == nil {
				t.Fatalf("the width was retired despite %s", why)
			}
		}
		stays("a bucket")
		wrote := ObjectSet{}
		wrote.Put(t, n, "d/old", 300_000)
		body, rest := io.Pipe()
		uploaded := make(chan error)
		go func() {
			_, err := n.Put(ctx, "box", "d/slow", body, replication.PutOptions{Size: 2 << 20})
			uploaded <- err
		}()
		wrote["d/slow"] = string(RandomBytes(1, 2<<20))
		_, err := io.WriteString(rest, wrote["d/slow"][:1500_000])
		Must(t, err)
		_, err = n.SetScheme(ctx, "box", object.DefaultScheme)
		Must(t, err)
		Must(t, n.Drain(ctx, "n4", false))
		WaitFor(t, "the retirement to begin", func() bool { return ControlOf(t, n).Layout(4).Retiring != 0 })
		stays("an upload")
		_, err = io.WriteString(rest, wrote["d/slow"][1500_000:])
		Must(t, err)
		Must(t, rest.Close())
		Must(t, <-uploaded)

		AwaitOverview(t, n, "the drain to end", func(o *replication.Overview) bool { return NodeIn(o, "n4").Empty && len(o.Groups) == 1 })
		Must(t, n.Remove(ctx, "n4"))
		Must(t, nodes[3].Close())
		wrote.Check(t, nodes[0])

		// A file that still has the scheme gets copies, once.
		file := MustPut(t, n, "d/stale", RandomBytes(2, 200_000)).Inode.ID
		_, err = n.Parts.Coord.Apply(ctx, file.Partition(), &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{file}, Scheme: coded}})
		Must(t, err)
		WriteAt(t, n, file, 100_000, RandomBytes(3, 200_000))
		Eventually(t, "the file to be left alone", func() error {
			return n.Parts.Coord.InView(ctx, file.Partition(), func(v *namespace.View) error {
				if list, err := v.Strays(0, 1); err != nil || len(list) > 0 {
					return fmt.Errorf("strays %v: %w", list, err)
				}
				return nil
			})
		})
		if !OnlyScheme(t, n, file, object.DefaultScheme) {
			t.Errorf("its chunks are %v", SchemesIn(t, n, file))
		}
		CheckWholeAtRest(t, n)
	})
}

// A chunk keeps its width although no bucket has it, and a bucket whose width was retired behind its
// back places it again.
func TestWidthOutlivesItsBucketAndReturns(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		single := MustScheme(t, "replicated:1")
		_, err := n.SetScheme(ctx, "box", single)
		Must(t, err)
		AwaitRewrite(t, n, "box")
		MustPut(t, n, "f", RandomBytes(1, 200_000))
		_, err = n.CreateSnapshot(ctx, "box", "keeps")
		Must(t, err)
		_, err = n.SetScheme(ctx, "box", object.DefaultScheme)
		Must(t, err)
		AwaitRewrite(t, n, "box")
		if time.Sleep(35 * time.Second); ControlOf(t, n).Layout(1) == nil {
			t.Fatal("the width was retired despite a snapshot's chunk")
		}
		Must(t, n.DeleteSnapshot(ctx, "box", "keeps"))
		WaitFor(t, "the retirement", func() bool { return ControlOf(t, n).Layout(1) == nil })

		root := BoxRoot(t, n)
		_, err = n.Parts.Coord.Apply(ctx, root.Partition(), &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{root}, Scheme: single}})
		Must(t, err)
		if file := MustPut(t, n, "g", RandomBytes(2, 200_000)).Inode.ID; !OnlyScheme(t, n, file, single) || ControlOf(t, n).Layout(1) == nil {
			t.Errorf("its chunks are %v", SchemesIn(t, n, file))
		}
	})
}

// A retirement whose audit fails pauses ever longer, and spares a bucket that has got the width since.
func TestBlockedRetirementPausesAndSparesANewBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx, single := NewConfig(t), t.Context(), MustScheme(t, "replicated:1")
		disk := vfs.NewFaulty(cfg.FS)
		cfg.FS = disk
		n := OpenNode(t, cfg)
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		disk.Fail(chunk.OpList, syscall.EMFILE)
		Must(t, n.Parts.Buckets.EnsurePlacement(ctx, single))
		time.Sleep(115 * time.Second)
		all := n.LocalJobs()
		if job := all[slices.IndexFunc(all, func(j api.Job) bool { return j.Name == "storage-widths" })]; job.Failures < 2 || job.Failures > 5 {
			t.Errorf("%d attempts in 115 s", job.Failures)
		}
		root := BoxRoot(t, n)
		_, err := n.Parts.Coord.Apply(ctx, root.Partition(), &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{root}, Scheme: single}})
		Must(t, err)
		disk.Clear(chunk.OpList)
		if time.Sleep(100 * time.Second); ControlOf(t, n).Layout(1) == nil {
			t.Error("the width was retired despite a bucket")
		}
	})
}

// A node that is only gone does not lower the redundancy of new data.
func TestGoneNodeDoesNotChangeTheScheme(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 4, 3, 1)
		n := nodes[0]
		Must(t, nodes[3].Close())
		time.Sleep(15 * time.Second) // until nobody takes it for up
		gone := &control.Mark{Node: "n4", Incarnation: ControlOf(t, n).Node("n4").Incarnation}
		r, err := n.Parts.Coord.ProposeControl(t.Context(), &control.Command{MarkGone: gone})
		Must(t, err)
		Must(t, r.Err())
		_, err = n.Parts.Content.UsableScheme(t.Context(), MustScheme(t, "replicated:4"))
		assert.Kind(t, err, object.KindUnavailable)
	})
}
