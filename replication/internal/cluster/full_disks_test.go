package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// smallDisk has no room left, where it is told so.
type smallDisk struct {
	vfs.FS
	full atomic.Pointer[vfs.Op]
}

func (d *smallDisk) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := d.FS.Usage(op, dir)
	if p := d.full.Load(); p != nil && *p == op {
		if u.FreeBytes = 1; op == disks.OpRead {
			u.FreeBytes = 2 * disks.MinFree
		}
	}
	return u, err
}

// TestGrowthGoesOnWithoutOneFullDisk: one of three nodes has a full disk. It hands on what it
// leads, and its replicas stand aside; everybody, it too, writes and reads as before. With a second
// one full nothing grows any more, and deleting goes on. With room again all have everything.
func TestGrowthGoesOnWithoutOneFullDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		drives := []*smallDisk{{FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}, {FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}, {FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}}
		nodes := Members(t, 3, func(i int, cfg *Config) { cfg.Partitions, cfg.Logger, cfg.FS = 4, nil, drives[i] })
		AwaitReplicas(t, nodes[0], 3, 3)
		if _, err := nodes[0].CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		written := map[string]string{}
		put := func(n *Node, i int, what string) error {
			key := fmt.Sprintf("d%d/%s", i, what)
			_, err := n.Put(t.Context(), "box", key, strings.NewReader(what), replication.PutOptions{Size: int64(len(what))})
			if err == nil {
				written[key] = what
			}
			return err
		}
		all := func(what string) {
			t.Helper()
			for i := range 8 {
				for _, n := range nodes {
					if err := put(n, i, what+"-"+n.Config.NodeID); err != nil {
						t.Fatalf("%s: %v", what, err)
					}
				}
			}
			for _, n := range nodes {
				for key, want := range written {
					if got := string(MustGet(t, n, key)); got != want {
						t.Errorf("%s: %s is %q at %s", what, key, got, n.Config.NodeID)
					}
				}
			}
		}
		applied := func(n *Node, p int) uint64 { return n.Parts.Coord.Partitions()[p].Local().Machine.Applied() }
		same := func(a, b *Node) bool {
			for p := range a.Parts.Coord.Partitions() {
				if applied(a, p) != applied(b, p) {
					return false
				}
			}
			return true
		}
		all("before")
		op := disks.OpRead
		drives[2].full.Store(&op)
		WaitFor(t, "the others to hear of it", func() bool {
			return nodes[0].Parts.Peers.IsFull("n3") && nodes[1].Parts.Peers.IsFull("n3") && nodes[2].Parts.DiskMonitor.AtHalfReserve.Load()
		})
		all("one is full")
		WaitFor(t, "the full node to lead nothing", func() bool {
			return !slices.ContainsFunc(nodes[2].Parts.Coord.Partitions(), func(p *txn.Partition) bool { return p.LeaderReplica() != nil })
		})
		all("it leads nothing")
		if same(nodes[0], nodes[2]) {
			t.Error("the full disk has taken everything")
		}
		drives[1].full.Store(&op)
		WaitFor(t, "growth to end", func() bool { return object.IsKind(put(nodes[0], 0, "more"), object.KindNoSpace) })
		if err := nodes[1].Delete(t.Context(), "box", "d0/before-n1", replication.Conditions{}); err != nil {
			t.Error(err)
		}
		delete(written, "d0/before-n1")
		drives[1].full.Store(nil)
		drives[2].full.Store(nil)
		WaitFor(t, "every node to know of the room", func() bool {
			return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.Parts.Peers.IsFull("n2") || n.Parts.Peers.IsFull("n3") })
		})
		all("after")
		WaitFor(t, "the full node to catch up", func() bool { return same(nodes[0], nodes[2]) && same(nodes[0], nodes[1]) })
	})
}

// TestFullNodeIsNeeded: a node stands aside because its disk is full, and then another one of the three ends. What
// it had refused it takes after all: otherwise nobody could read, or delete to make room.
func TestFullNodeIsNeeded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		disk := &smallDisk{FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}
		nodes := Members(t, 3, func(i int, cfg *Config) {
			if cfg.Partitions, cfg.Logger = 4, nil; i == 2 {
				cfg.FS = disk
			}
		})
		AwaitReplicas(t, nodes[0], 3, 3)
		if _, err := nodes[0].CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		op := disks.OpRead
		disk.full.Store(&op)
		WaitFor(t, "the full node to stand aside", func() bool {
			return nodes[0].Parts.Peers.IsFull("n3") && nodes[1].Parts.Peers.IsFull("n3") && nodes[2].Parts.DiskMonitor.AtHalfReserve.Load() && nodes[2].Parts.Admission.Dispensable(1)
		})
		for i := range 32 {
			MustPut(t, nodes[i%3], fmt.Sprintf("d%d/f", i), []byte("x"))
		}
		if err := nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		for i := range 32 {
			WaitFor(t, "a file to be deleted", func() bool {
				err := nodes[1+i%2].Delete(t.Context(), "box", fmt.Sprintf("d%d/f", i), replication.Conditions{})
				return err == nil || object.IsKind(err, object.KindNotFound)
			})
		}
		if got := ListKeys(t, nodes[2], replication.ListOptions{}); len(got) != 0 {
			t.Error(got)
		}
	})
}

// TestFullVoterStopsGrowth: a partition of two takes nothing that grows while the disk of any of
// its voters is at its reserve, whoever leads and wherever it is proposed; what is there is
// read and deleted, and when there is room again all goes on.
func TestFullVoterStopsGrowth(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		disk := &smallDisk{FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}
		nodes := TwoNodes(t, func(i int, cfg *Config) {
			cfg.Partitions, cfg.Logger = 4, nil
			if i == 1 {
				cfg.FS = disk
			}
		})
		AwaitReplicas(t, nodes[0], 2, 2)
		put := func(n *Node, i int) error {
			_, err := n.Put(t.Context(), "box", fmt.Sprintf("d%d/f", i), strings.NewReader("x"), replication.PutOptions{Size: 1})
			return err
		}
		for i := range 8 {
			if err := put(nodes[0], i); err != nil {
				t.Fatal(err)
			}
		}
		op := disks.OpRead
		disk.full.Store(&op)
		WaitFor(t, "the first node to hear of it", func() bool { return nodes[0].Parts.Peers.IsFull("n2") && nodes[1].Parts.DiskMonitor.AtReserve.Load() })
		for i := range 8 {
			for _, n := range nodes {
				assert.Kind(t, put(n, i), object.KindNoSpace)
			}
			if got := MustGet(t, nodes[0], fmt.Sprintf("d%d/f", i)); string(got) != "x" {
				t.Errorf("%q", got)
			}
		}
		if err := nodes[0].Delete(t.Context(), "box", "d0/f", replication.Conditions{}); err != nil {
			t.Error(err)
		}
		disk.full.Store(nil)
		WaitFor(t, "growth where there is room again", func() bool {
			for i := range 8 {
				if put(nodes[0], i) != nil {
					return false
				}
			}
			return true
		})
	})
}

// TestFullDataDisk: a node whose data disks are at their reserve takes no new chunks from
// others: who puts hears that there is no space, and what is there stays readable.
func TestFullDataDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		disk := &smallDisk{FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}
		nodes := TwoNodes(t, func(_ int, cfg *Config) { cfg.FS, cfg.Partitions, cfg.Logger = disk, 4, nil })
		AwaitPlacement(t, nodes[0], 2, nodes...) // every put needs both nodes, which notice the full disk at different times
		body := RandomBytes(1, 200_000)
		MustPut(t, nodes[1], "a/old", body)
		op := chunk.OpUsage
		disk.full.Store(&op)
		WaitFor(t, "no space at the other node", func() bool {
			_, err := nodes[1].Put(t.Context(), "box", "a/new", bytes.NewReader(body), replication.PutOptions{Size: int64(len(body))})
			return object.IsKind(err, object.KindNoSpace)
		})
		if _, err := nodes[1].Put(t.Context(), "box", "a/old", bytes.NewReader(body[1:]), replication.PutOptions{Size: int64(len(body) - 1)}); !object.IsKind(err, object.KindNoSpace) {
			t.Error(err)
		}
		if got := MustGet(t, nodes[1], "a/old"); !bytes.Equal(got, body) {
			t.Errorf("%d bytes", len(got))
		}
		disk.full.Store(nil)
		WaitFor(t, "room again", func() bool {
			_, err := nodes[1].Put(t.Context(), "box", "a/new", bytes.NewReader(body), replication.PutOptions{Size: int64(len(body))})
			return err == nil
		})
	})
}

// TestNearlyFullNodeGetsNothing: a fourth node whose disk for chunks is nearly full gets neither partitions nor chunk
// groups while three others have room, and says so. With room it gets its share.
func TestNearlyFullNodeGetsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		disk := &smallDisk{FS: UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()})}
		op := chunk.OpUsage
		disk.full.Store(&op)
		nodes := Members(t, 4, func(i int, cfg *Config) {
			if cfg.Partitions, cfg.Logger = 4, nil; i == 3 {
				cfg.FS = disk
			}
		})
		o := AwaitOverview(t, nodes[0], "a plan with the full node", func(o *replication.Overview) bool {
			return NodeIn(o, "n4").State == "up" && NodeIn(o, "n4").Reachable && o.Progress.Done()
		})
		if n := NodeIn(o, "n4"); n.PlannedGroups > 0 || n.Groups > 0 || !strings.Contains(n.Note, "nearly full") {
			t.Errorf("%+v", n)
		}
		s, err := nodes[0].Control(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range s.Partitions[1:] {
			if list := s.Target.Of(object.PartitionID(i + 1)); len(list) != 3 || slices.Contains(list, "n4") {
				t.Errorf("partition %d is planned on %v", i+1, list)
			}
		}
		disk.full.Store(nil)
		AwaitOverview(t, nodes[0], "its share", func(o *replication.Overview) bool {
			n := NodeIn(o, "n4")
			return n.Note == "" && n.PlannedGroups > 0 && n.PlannedReplicas > 1
		})
	})
}

// TestClocksApart: with a clock an hour off at one of three nodes somebody is told, and work
// goes on: every node reads what was written last, wherever that was, also when the clock is
// right again.
func TestClocksApart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		heard := &Warnings{}
		var off atomic.Int64
		off.Store(int64(time.Hour))
		nodes := Members(t, 3, func(i int, cfg *Config) {
			cfg.Partitions, cfg.Logger = 4, slog.New(heard)
			if i == 1 {
				cfg.Logger = nil
				cfg.Env.WallClock = func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
			}
		})
		if _, err := nodes[0].CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		AwaitThreeReplicas(t, nodes[0])
		AwaitPlacement(t, nodes[0], 3, nodes...)
		WaitFor(t, "a warning", func() bool {
			text := strings.Join(heard.All(), "\n")
			return strings.Contains(text, "clock") && strings.Contains(text, "n2")
		})
		WaitFor(t, "the first node to compare clocks", func() bool { // the warning may be the third node's
			nodes[0].Parts.Peers.Exchange()
			return nodes[0].Parts.Peers.MaxClockSkew() > peers.MaxSkew
		})
		if worst := nodes[0].Parts.Peers.MaxClockSkew(); worst < 59*time.Minute || worst > 61*time.Minute {
			t.Errorf("an hour is measured as %v", worst)
		}
		want, writes := map[string][]byte{}, 0
		write := func(n *Node, key string, size int) {
			writes++
			want[key] = RandomBytes(int64(writes), size+writes)
			if err := PutResent(t, n, "box", key, want[key]); err != nil {
				t.Fatalf("%s at %s: %v", key, n.Config.NodeID, err)
			}
		}
		read := func(when string) {
			t.Helper()
			for _, n := range nodes {
				for key, body := range want {
					if got := MustGet(t, n, key); !bytes.Equal(got, body) {
						t.Errorf("%s: %s at %s is not what was written last", when, key, n.Config.NodeID)
					}
				}
				if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
					t.Errorf("%s: %s lists %q", when, n.Config.NodeID, got)
				}
			}
		}
		// Each key is written at one node, then at another: the later write counts, not the later time.
		round := func(when string, size int) {
			t.Helper()
			for i := range nodes {
				for j := range nodes {
					for _, n := range []*Node{nodes[i], nodes[j]} {
						write(n, fmt.Sprintf("d%d/k%d", i, j), size)
					}
				}
			}
			read(when)
		}
		round("an hour ahead", 100)
		round("an hour ahead, in chunks", 100_000)
		off.Store(-int64(time.Hour))
		round("an hour behind", 100_000)
		off.Store(0)
		read("right again")
		round("right again, and written", 50_000)
	})
}

// TestSweepWithClockAhead: what a coordinator left whose clock is an hour ahead does not
// stay for an hour, nor is what one began whose clock is behind settled at first sight.
func TestSweepWithClockAhead(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				var ahead atomic.Int64
				ahead.Store(int64(off))
				cfg := NewConfig(t)
				cfg.Env.WallClock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
				n := OpenNode(t, cfg)
				if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
					t.Fatal(err)
				}
				a, b := DirsApart(t, n)
				open := func() int {
					r, err := n.Check(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					return r.Open
				}
				WaitFor(t, "the sweep at the start, which settles whatever it finds", func() bool {
					return txn.HasSwept(n.Parts.Coord)
				})
				attempt := 0
				WaitFor(t, "a transaction to be left open", func() bool {
					attempt++
					name := fmt.Sprintf("f%d", attempt)
					NewFile(t, n, a, name, "x")
					crashAt, count := int32(2+attempt%3), atomic.Int32{}
					step := func(object.PartitionID) error {
						if count.Add(1) >= crashAt {
							return object.Errorf(object.KindTimeout, "the coordinator vanished (test)")
						}
						return nil
					}
					n.Parts.Coord.Hooks.BeforePropose.Store(&step)
					_ = n.Rename(context.Background(), a, name, b, name, replication.RenameFlags{})
					AwaitNoTransactions(t, n)
					n.Parts.Coord.Hooks.BeforePropose.Store(nil)
					return open() > 0
				})
				ahead.Store(0)
				if err := n.Parts.Coord.SweepTransactions(t.Context(), time.Hour); err != nil || open() == 0 {
					t.Fatalf("settled at first sight (%v)", err)
				}
				WaitFor(t, "the transaction to be settled", func() bool {
					return n.Parts.Coord.SweepTransactions(t.Context(), 10*time.Millisecond) == nil && open() == 0
				})
			})
		})
	}
}

// TestSessionsStayWhileClocksDisagree: a leader whose clock is days ahead ends none.
func TestSessionsStayWhileClocksDisagree(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		hosts := []*sim.Host{sim.Net(t).NewHost(), sim.Net(t).NewHost()}
		nodes := TwoNodes(t, func(i int, cfg *Config) { cfg.Env = hosts[i].Env() })
		AwaitReplicas(t, nodes[0], 2, 2)
		AwaitPlannedLeaders(t, nodes)
		d := Mkdirs(t, nodes[0], "d")
		n := LeaderOf(t, nodes, d.Partition())
		s := types.RandomID()
		if err := n.SetXattr(replication.WithToken(t.Context(), replication.Token{Session: s, Seq: 1}), d, "y", []byte("y"), false, false); err != nil {
			t.Fatal(err)
		}
		kept := func() bool {
			v := n.Parts.Coord.Partitions()[d.Partition()].Local().Machine.View()
			defer v.Close()
			list, _, err := v.IdleSessions(time.Now().Add(time.Hour).UnixNano(), object.UploadID{}, 10)
			return err == nil && slices.Contains(list, s)
		}
		hosts[slices.Index(nodes, n)].SetWallClockAhead(96 * time.Hour)
		if n.Parts.GC.ExpireSessions(t.Context(), 0) == nil || !kept() {
			t.Error("a session ended by a clock that nobody shares")
		}
		for _, h := range hosts {
			h.SetWallClockAhead(96 * time.Hour)
		}
		if Must(t, n.Parts.GC.ExpireSessions(t.Context(), 0)); kept() {
			t.Error("an idle session stays")
		}
	})
}
