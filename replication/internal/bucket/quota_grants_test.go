package bucket_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ledgerOf returns a bucket's ledger.
func ledgerOf(t *testing.T, n *Node, root object.InodeID) (l *namespace.Ledger) {
	t.Helper()
	Must(t, n.Parts.Coord.InView(t.Context(), root.Partition(), func(v *namespace.View) (err error) {
		l, err = v.Ledger(root)
		return err
	}))
	return l
}

func TestGrantIsValidThroughAnyNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 3, 3, 4)
		AwaitPlannedLeaders(t, nodes)
		n := nodes[0]
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		root := LimitBox(t, nodes, replication.Quota{Bytes: 100_000})
		mine, theirs := NewGrantee(t, n, root, "mine"), NewGrantee(t, n, root, "theirs")
		for _, o := range []replication.ReserveOptions{{Least: -1}, {Least: 2, Most: 1}, {Most: 1 << 62}, {LeastFiles: 1}} {
			_, err := n.Reserve(replication.WithToken(t.Context(), mine.Next()), root, o)
			assert.Kind(t, err, object.KindInvalid)
		}
		_, err := n.Reserve(t.Context(), root, replication.ReserveOptions{})
		assert.Kind(t, err, object.KindInvalid)

		mine.WantReserved(n, 20_000, 100_000, replication.Reservation{Bytes: 40_000}) // and a quarter of the rest
		mine.WantReserved(nodes[1], 101_000, 101_000, replication.Reservation{Bytes: 40_000, Quota: true})
		mine.WantReserved(nodes[2], 60_000, 60_000, replication.Reservation{Bytes: 60_000})
		theirs.WantReserved(nodes[1], 41_000, 41_000, replication.Reservation{Quota: true, Contested: true, Recalling: true})
		stop := mine.Keep(n, 60_000, 60_000)
		time.Sleep(time.Second)
		theirs.WantReserved(nodes[1], 41_000, 41_000, replication.Reservation{Quota: true, Contested: true}) // it has renewed since
		assert.Kind(t, PutSize(nodes[2], t.Context(), "box", "other", 40_001), object.KindQuota)
		Must(t, PutSize(nodes[2], t.Context(), "box", "other", 40_000))
		assert.Kind(t, theirs.Write(n, 1), object.KindQuota)
		stop()

		first := mine.Next()
		Must(t, mine.Send(n, first, 20_000))
		first.Retry = true
		Must(t, mine.Send(nodes[1], first, 20_000)) // it is debited once
		Must(t, mine.Write(nodes[1], 15_000))
		Must(t, mine.Write(nodes[2], 15_000))
		assert.Kind(t, mine.Write(n, 10_001), object.KindQuota)
		mine.WantReserved(n, 11_000, 11_000, replication.Reservation{Bytes: 10_000, Quota: true})

		late := mine.Token
		mine.WantReserved(n, 10_000, 10_000, replication.Reservation{Bytes: 10_000})
		_, err = nodes[1].Reserve(replication.WithToken(t.Context(), late), root, replication.ReserveOptions{})
		assert.Kind(t, err, object.KindPrecondition)

		LimitBox(t, nodes, replication.Quota{Bytes: 50_000})
		Must(t, mine.Write(nodes[2], 10_000)) // the data was accepted under the earlier quota
		assert.Kind(t, mine.Write(nodes[2], 1), object.KindQuota)
	})
}

func TestIdleGrantsAreRecalledBeforeARefusal(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 100_000})
		for i := range 8 { // the nodes get shares in several partitions
			Must(t, PutSize(n, ctx, "box", fmt.Sprint(i, "/small"), 1000))
		}
		live, dead := NewGrantee(t, n, root, "live"), NewGrantee(t, n, root, "dead")
		for _, g := range []*Grantee{live, dead} {
			if r, err := g.Reserve(n, 2000, 100_000); err != nil || r.Bytes < 10_000 {
				t.Fatalf("%+v, %v", r, err)
			}
		}
		defer live.Keep(n, 2000, 100_000)()
		Must(t, PutSize(n, ctx, "box", "large", 88_000))
		Must(t, PutSize(n, ctx, "box", "last", 2000))
		assert.Kind(t, PutSize(n, ctx, "box", "more", 1), object.KindQuota)
	})
}

func TestLapsedGrantsExceedAQuotaByABoundedAmount(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10_000})
		var away []*Grantee
		for i := range 3 {
			g := NewGrantee(t, n, root, fmt.Sprint(i))
			g.WantReserved(n, 5000, 5000, replication.Reservation{Bytes: 5000})
			WaitFor(t, "the grant to lapse", func() bool {
				grant, _ := ledgerOf(t, n, root).Grant(g.Token.Session)
				return grant.Lapsed
			})
			away = append(away, g)
		}
		Must(t, PutSize(n, ctx, "box", "all", 10_000))
		assert.Kind(t, away[0].Write(n, 1), object.KindQuota) // it has made way for the later ones
		away[1].WantReserved(n, 5000, 5000, replication.Reservation{Quota: true})
		for _, g := range away[1:] {
			Must(t, g.Write(n, 3000))
			Must(t, g.Write(n, 2000))
			assert.Kind(t, g.Write(n, 1), object.KindQuota)
		}
	})
}

// Two clients fill a quota through all nodes, and one node stops after its nth entry.
func TestTwoClientsWantTheLastOfAQuotaWhileANodeFails(t *testing.T) {
	for _, failAt := range []int32{2, 3, 4, 5, 7, 11} {
		t.Run(fmt.Sprint(failAt), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) { fillWhileANodeFails(t, failAt) })
		})
	}
}

func fillWhileANodeFails(t *testing.T, failAt int32) {
	const block, fit = 1000, 14
	c := NewTrio(t)
	root := LimitBox(t, c.Nodes, replication.Quota{Bytes: block * fit})
	clients := []*Grantee{NewGrantee(t, c.Nodes[0], root, "a"), NewGrantee(t, c.Nodes[0], root, "b")}
	victim := LeaderOf(t, c.Nodes, root.Partition())
	if failAt%2 == 0 {
		victim = LeaderOf(t, c.Nodes, clients[0].File.Partition())
	}
	var all sync.WaitGroup
	var entries atomic.Int32
	Intercept(t, victim, func(_ *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
		count := entries.Add(1)
		if count < failAt {
			return send()
		}
		if count == failAt {
			_, _ = send() // its response is lost
			all.Go(func() { _ = victim.Close() })
		}
		return nil, object.Errorf(object.KindTimeout, "the node has failed")
	})
	accepted := make([]int64, len(clients))
	for i, g := range clients {
		all.Go(func() {
			turn := i
			again := func(request func(n *Node, retry bool) error) error {
				for retry := false; ; retry = true {
					turn++
					n := c.Nodes[turn%len(c.Nodes)]
					if n == victim && entries.Load() >= failAt {
						continue
					}
					if err := request(n, retry); err == nil || !types.IsTransient(err) && (n != victim || entries.Load() < failAt) {
						return err
					}
				}
			}
			for start := time.Now(); time.Since(start) < time.Minute; {
				var r replication.Reservation
				err := again(func(n *Node, _ bool) (err error) { r, err = g.Reserve(n, block, 4*block); return err })
				if r.Bytes < block && r.Contested {
					_ = again(func(n *Node, _ bool) (err error) { _, err = g.Reserve(n, 0, 0); return err })
					time.Sleep(time.Duration(1+i) * 100 * time.Millisecond)
					continue
				}
				if r.Bytes >= block {
					accepted[i] += block
					token := g.Next()
					err = again(func(n *Node, retry bool) error { token.Retry = retry; return g.Send(n, token, block) })
				}
				if err != nil {
					t.Errorf("client %d, after %d bytes: %v", i, accepted[i], err)
				}
				if err != nil || r.Bytes < block {
					return
				}
			}
		})
	}
	if all.Wait(); entries.Load() < failAt {
		t.Fatalf("the node proposed only %d entries", entries.Load())
	}
	if u := UsageOf(t, c.Up()[0], "box"); accepted[0]+accepted[1] != block*fit || u.Bytes != block*fit {
		t.Errorf("the clients accepted %v bytes, and the bucket has %d, want %d", accepted, u.Bytes, block*fit)
	}
}

func TestQuotaCostsFewEntriesAndLeavesNoRecords(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10 << 20, Inodes: 2000})
		var extra atomic.Int32
		var late *namespace.Command
		lift := Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := send()
			if cmd.Ledger != nil || cmd.CloseShare != nil || err == nil && r.Short {
				extra.Add(1)
			} else if cmd.Spend != nil && cmd.Spend.Share.ID != 0 {
				late = cmd
			}
			return r, err
		})
		for i := range 400 {
			Must(t, PutSize(n, ctx, "box", fmt.Sprint(i%8, "/", i), 1000))
		}
		if lift(); extra.Load() > 8 {
			t.Errorf("400 objects cost %d entries for the quota", extra.Load())
		}
		for range 12 {
			time.Sleep(time.Minute)
		}
		for id := range n.Parts.Coord.PartitionIDs(object.Control) {
			Must(t, n.Parts.Coord.InView(ctx, id, func(v *namespace.View) error {
				shares, err := v.Shares(0)
				if len(shares) > 0 {
					t.Errorf("partition %d still has %v", id, shares)
				}
				return err
			}))
		}
		if l := ledgerOf(t, n, root); l.Born != 0 {
			t.Errorf("the ledger is still %+v", l)
		}
		if r, err := n.Parts.Coord.Propose(ctx, late.Spend.Partition, late); err != nil || !r.Short {
			t.Errorf("a late entry has brought its share back: %+v, %v", r, err)
		}
	})
}

func TestLoweredQuotaEndsTheNodesShares(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1 << 40})
		Must(t, PutSize(n, ctx, "box", "first", 100))
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 500})
		assert.Kind(t, PutSize(n, ctx, "box", "second", 401), object.KindQuota)
	})
}

func TestSnapshotQuotaRefusesNewSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{SnapshotBytes: 150_000})
		retain := func(name string, want int64) {
			MustPut(t, n, "file", RandomBytes(want, 100_000))
			SnapshotBox(t, n, name)
			Must(t, n.Delete(ctx, "box", "file", replication.Conditions{}))
			WaitFor(t, "the snapshots' size", func() bool {
				got, err := n.RetainedBySnapshots(ctx, "box")
				return err == nil && got == want
			})
		}
		retain("first", 100_000)
		retain("second", 200_000)
		if _, err := n.CreateSnapshot(ctx, "box", "third"); !object.IsKind(err, object.KindQuota) || !strings.Contains(err.Error(), "retain 200000 bytes") {
			t.Errorf("a snapshot over the quota: %v", err)
		}
		MustPut(t, n, "file", RandomBytes(1, 300_000))
		Must(t, n.SetSnapshotSchedule(ctx, "box", replication.SnapshotSchedule{Hourly: 2}))
		WaitFor(t, "the schedule to fail", func() bool {
			f, err := n.ScheduleFailure(ctx, "box")
			return err == nil && f != nil && strings.Contains(f.Error, "--snapshot-bytes")
		})
		Must(t, n.DeleteSnapshot(ctx, "box", "first"))
		SnapshotBox(t, n, "third")
	})
}

func TestSilentClientsGrantIsAwaitedUntilItLapses(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10_000})
		NewGrantee(t, n, root, "dead").WantReserved(n, 8000, 8000, replication.Reservation{Bytes: 8000})
		Must(t, PutSize(n, ctx, "box", "all", 10_000))
	})
}

func TestLapsedGrantsLoseTheirSpareFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1 << 40})
		var away []*Grantee
		for i := range 6 {
			away = append(away, NewGrantee(t, n, root, fmt.Sprint(i)))
			away[i].WantReserved(n, 1000, 256<<20, replication.Reservation{Bytes: 256 << 20})
		}
		time.Sleep(15 * time.Second)
		l, total := ledgerOf(t, n, root), int64(0)
		for i, g := range away {
			grant, _ := l.Grant(g.Token.Session)
			if total += grant.Pool.Bytes; !grant.Lapsed || grant.Pool.Bytes < 64<<20 {
				t.Errorf("client %d has %+v", i, grant)
			}
		}
		if total > 1<<30 {
			t.Errorf("the lapsed grants keep %d bytes", total)
		}
	})
}
