package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// limitBox sets the quota of the bucket "box", and returns its root once all nodes know that.
func limitBox(t *testing.T, nodes []*Node, q Quota) (root object.InodeID) {
	t.Helper()
	mustChange(t, nodes[0], func(ctx context.Context) error {
		b, err := nodes[0].SetQuota(ctx, "box", q)
		root = b.Root
		return err
	})
	for _, n := range nodes {
		waitFor(t, "the quota at every node", func() bool { return n.cluster.Quota(root) == q })
	}
	return root
}

// grantee is a client that reserves space before it appends to a file of its own.
type grantee struct {
	t          *testing.T
	token      Token
	root, file object.InodeID
}

func newGrantee(t *testing.T, n *Node, root object.InodeID, name string) *grantee {
	return &grantee{t, Token{Session: types.RandomID()}, root, newFile(t, n, newDir(t, n, root, name).ID, "file", "").ID}
}

func (g *grantee) next() Token {
	g.token.Seq++
	return g.token
}

func (g *grantee) reserve(n *Node, least, most int64) (Reservation, error) {
	return n.Reserve(WithToken(g.t.Context(), g.next()), g.root, ReserveOptions{Least: least, Most: most})
}

func (g *grantee) wantReserved(n *Node, least, most int64, want Reservation) {
	g.t.Helper()
	want.Anywhere = n.cluster.Uses(formats.Tenants)
	want.Granted = want.Anywhere
	if got, err := g.reserve(n, least, most); err != nil || got != want {
		g.t.Fatalf("asked for %d to %d, got %+v, %v, want %+v", least, most, got, err, want)
	}
}

func (g *grantee) send(n *Node, token Token, size int64) error {
	_, _, err := n.Write(WithToken(g.t.Context(), token), g.file, 0, bytes.NewReader(make([]byte, size)), WriteOptions{Size: size, Append: true})
	return err
}

func (g *grantee) write(n *Node, size int64) error { return g.send(n, g.next(), size) }

// keep renews the grant every second, as a mount does, until stop is called.
func (g *grantee) keep(n *Node, least, most int64) (stop func()) {
	var renewing sync.WaitGroup
	var stopped atomic.Bool
	renewing.Go(func() {
		for ; !stopped.Load(); time.Sleep(time.Second) {
			if r, err := g.reserve(n, least, most); err != nil || r.Bytes < least {
				g.t.Errorf("a renewal: %+v, %v", r, err)
			}
		}
	})
	return func() { stopped.Store(true); renewing.Wait() }
}

// ledgerOf returns a bucket's ledger.
func ledgerOf(t *testing.T, n *Node, root object.InodeID) (l *namespace.Ledger) {
	t.Helper()
	must(t, n.coord.InView(t.Context(), root.Partition(), func(v *namespace.View) (err error) {
		l, err = v.Ledger(root)
		return err
	}))
	return l
}

// unlinkOpen removes the name of a grantee's file, which its session keeps open.
func unlinkOpen(t *testing.T, n *Node, g *grantee, name string) {
	t.Helper()
	dir, err := n.Lookup(t.Context(), g.root, name)
	must(t, err)
	must(t, n.Hold(t.Context(), g.token.Session, []object.InodeID{g.file}))
	must(t, n.Unlink(t.Context(), dir.ID, "file"))
}

// useGrants spends, returns and recalls grants in the bucket "box", lets one lapse, and grows a
// file that has no name.
func useGrants(t *testing.T, n *Node) {
	root := limitBox(t, []*Node{n}, Quota{Bytes: 10 << 20, Inodes: 1000, SnapshotBytes: 1 << 30})
	returned, lapsed := newGrantee(t, n, root, "returned"), newGrantee(t, n, root, "lapsed")
	for _, g := range []*grantee{returned, lapsed} {
		_, err := g.reserve(n, 1000, 1<<20)
		must(t, errors.Join(err, g.write(n, 600)))
	}
	_, err := returned.reserve(n, 0, 0)
	must(t, err)
	mustPut(t, n, "by-the-node", []byte("text"))
	assert.Kind(t, putSize(n, t.Context(), "box", "too-large", 10<<20), object.KindQuota)
	must(t, beginUpload(t, n, "parts").put(n, 1, 100))
	time.Sleep(15 * time.Second)
	must(t, lapsed.write(n, 100))
	unlinkOpen(t, n, returned, "returned")
	must(t, returned.write(n, 100))
}

func TestGrantIsValidThroughAnyNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := nodesOf(t, 3, 3, 4)
		ledAsPlanned(t, nodes)
		n := nodes[0]
		mkBox(t, n, "box", object.DefaultScheme)
		root := limitBox(t, nodes, Quota{Bytes: 100_000})
		mine, theirs := newGrantee(t, n, root, "mine"), newGrantee(t, n, root, "theirs")
		for _, o := range []ReserveOptions{{Least: -1}, {Least: 2, Most: 1}, {Most: 1 << 62}, {LeastFiles: 1}} {
			_, err := n.Reserve(WithToken(t.Context(), mine.next()), root, o)
			assert.Kind(t, err, object.KindInvalid)
		}
		_, err := n.Reserve(t.Context(), root, ReserveOptions{})
		assert.Kind(t, err, object.KindInvalid)

		mine.wantReserved(n, 20_000, 100_000, Reservation{Bytes: 40_000}) // and a quarter of the rest
		mine.wantReserved(nodes[1], 101_000, 101_000, Reservation{Bytes: 40_000, Quota: true})
		mine.wantReserved(nodes[2], 60_000, 60_000, Reservation{Bytes: 60_000})
		theirs.wantReserved(nodes[1], 41_000, 41_000, Reservation{Quota: true, Contested: true, Recalling: true})
		stop := mine.keep(n, 60_000, 60_000)
		time.Sleep(time.Second)
		theirs.wantReserved(nodes[1], 41_000, 41_000, Reservation{Quota: true, Contested: true}) // it has renewed since
		assert.Kind(t, putSize(nodes[2], t.Context(), "box", "other", 40_001), object.KindQuota)
		must(t, putSize(nodes[2], t.Context(), "box", "other", 40_000))
		assert.Kind(t, theirs.write(n, 1), object.KindQuota)
		stop()

		first := mine.next()
		must(t, mine.send(n, first, 20_000))
		first.Retry = true
		must(t, mine.send(nodes[1], first, 20_000)) // it is debited once
		must(t, mine.write(nodes[1], 15_000))
		must(t, mine.write(nodes[2], 15_000))
		assert.Kind(t, mine.write(n, 10_001), object.KindQuota)
		mine.wantReserved(n, 11_000, 11_000, Reservation{Bytes: 10_000, Quota: true})

		late := mine.token
		mine.wantReserved(n, 10_000, 10_000, Reservation{Bytes: 10_000})
		_, err = nodes[1].Reserve(WithToken(t.Context(), late), root, ReserveOptions{})
		assert.Kind(t, err, object.KindPrecondition)

		limitBox(t, nodes, Quota{Bytes: 50_000})
		must(t, mine.write(nodes[2], 10_000)) // the data was accepted under the earlier quota
		assert.Kind(t, mine.write(nodes[2], 1), object.KindQuota)
	})
}

func TestIdleGrantsAreRecalledBeforeARefusal(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 100_000})
		for i := range 8 { // the nodes get shares in several partitions
			must(t, putSize(n, ctx, "box", fmt.Sprint(i, "/small"), 1000))
		}
		live, dead := newGrantee(t, n, root, "live"), newGrantee(t, n, root, "dead")
		for _, g := range []*grantee{live, dead} {
			if r, err := g.reserve(n, 2000, 100_000); err != nil || r.Bytes < 10_000 {
				t.Fatalf("%+v, %v", r, err)
			}
		}
		defer live.keep(n, 2000, 100_000)()
		must(t, putSize(n, ctx, "box", "large", 88_000))
		must(t, putSize(n, ctx, "box", "last", 2000))
		assert.Kind(t, putSize(n, ctx, "box", "more", 1), object.KindQuota)
	})
}

func TestLapsedGrantsExceedAQuotaByABoundedAmount(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 10_000})
		var away []*grantee
		for i := range 3 {
			g := newGrantee(t, n, root, fmt.Sprint(i))
			g.wantReserved(n, 5000, 5000, Reservation{Bytes: 5000})
			waitFor(t, "the grant to lapse", func() bool {
				grant, _ := ledgerOf(t, n, root).Grant(g.token.Session)
				return grant.Lapsed
			})
			away = append(away, g)
		}
		must(t, putSize(n, ctx, "box", "all", 10_000))
		assert.Kind(t, away[0].write(n, 1), object.KindQuota) // it has made way for the later ones
		away[1].wantReserved(n, 5000, 5000, Reservation{Quota: true})
		for _, g := range away[1:] {
			must(t, g.write(n, 3000))
			must(t, g.write(n, 2000))
			assert.Kind(t, g.write(n, 1), object.KindQuota)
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
	c := newCrew(t)
	root := limitBox(t, c.nodes, Quota{Bytes: block * fit})
	clients := []*grantee{newGrantee(t, c.nodes[0], root, "a"), newGrantee(t, c.nodes[0], root, "b")}
	victim := leaderOf(t, c.nodes, root.Partition())
	if failAt%2 == 0 {
		victim = leaderOf(t, c.nodes, clients[0].file.Partition())
	}
	var all sync.WaitGroup
	var entries atomic.Int32
	intercept(t, victim, func(_ *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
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
					n := c.nodes[turn%len(c.nodes)]
					if n == victim && entries.Load() >= failAt {
						continue
					}
					if err := request(n, retry); err == nil || !types.IsTransient(err) && (n != victim || entries.Load() < failAt) {
						return err
					}
				}
			}
			for start := time.Now(); time.Since(start) < time.Minute; {
				var r Reservation
				err := again(func(n *Node, _ bool) (err error) { r, err = g.reserve(n, block, 4*block); return err })
				if r.Bytes < block && r.Contested {
					_ = again(func(n *Node, _ bool) (err error) { _, err = g.reserve(n, 0, 0); return err })
					time.Sleep(time.Duration(1+i) * 100 * time.Millisecond)
					continue
				}
				if r.Bytes >= block {
					accepted[i] += block
					token := g.next()
					err = again(func(n *Node, retry bool) error { token.Retry = retry; return g.send(n, token, block) })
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
	if u := used(t, c.up()[0], "box"); accepted[0]+accepted[1] != block*fit || u.Bytes != block*fit {
		t.Errorf("the clients accepted %v bytes, and the bucket has %d, want %d", accepted, u.Bytes, block*fit)
	}
}

func TestQuotaCostsFewEntriesAndLeavesNoRecords(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := nodeOf(t, 4)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 10 << 20, Inodes: 2000})
		var extra atomic.Int32
		var late *namespace.Command
		lift := intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := send()
			if cmd.Ledger != nil || cmd.CloseShare != nil || err == nil && r.Short {
				extra.Add(1)
			} else if cmd.Spend != nil && cmd.Spend.Share.ID != 0 {
				late = cmd
			}
			return r, err
		})
		for i := range 400 {
			must(t, putSize(n, ctx, "box", fmt.Sprint(i%8, "/", i), 1000))
		}
		if lift(); extra.Load() > 8 {
			t.Errorf("400 objects cost %d entries for the quota", extra.Load())
		}
		for range 12 {
			time.Sleep(time.Minute)
		}
		for id := range n.coord.PartitionIDs(object.Control) {
			must(t, n.coord.InView(ctx, id, func(v *namespace.View) error {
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
		if r, err := n.coord.Propose(ctx, late.Spend.Partition, late); err != nil || !r.Short {
			t.Errorf("a late entry has brought its share back: %+v, %v", r, err)
		}
	})
}

func TestLoweredQuotaEndsTheNodesShares(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 1 << 40})
		must(t, putSize(n, ctx, "box", "first", 100))
		limitBox(t, []*Node{n}, Quota{Bytes: 500})
		assert.Kind(t, putSize(n, ctx, "box", "second", 401), object.KindQuota)
	})
}

func TestQuotaHoldsBeforeGrants(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, err := speaking(t, testConfig(t), 1, formats.Tenants.Protocol()-1)
		must(t, err)
		ctx := t.Context()
		mkBox(t, n, "box", object.DefaultScheme)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		g := newGrantee(t, n, root, "dir")
		g.wantReserved(n, 600, 600, Reservation{Bytes: 600})
		assert.Kind(t, putSize(n, ctx, "box", "other", 401), object.KindQuota)
		must(t, putSize(n, ctx, "box", "other", 400))
		must(t, g.write(n, 600))
		assert.Kind(t, g.write(n, 1), object.KindQuota)
		_, err = n.SetQuota(ctx, "box", Quota{SnapshotBytes: 1})
		assert.Kind(t, err, object.KindVersion)
		if n.GrantsQuota(root) || ledgerOf(t, n, root).Born != 0 {
			t.Error("the cluster has grants")
		}
	})
}

func TestSnapshotQuotaRefusesNewSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{SnapshotBytes: 150_000})
		retain := func(name string, want int64) {
			mustPut(t, n, "file", randomBytes(want, 100_000))
			snapshotBox(t, n, name)
			must(t, n.Delete(ctx, "box", "file", Conditions{}))
			waitFor(t, "the snapshots' size", func() bool {
				got, err := n.RetainedBySnapshots(ctx, "box")
				return err == nil && got == want
			})
		}
		retain("first", 100_000)
		retain("second", 200_000)
		if _, err := n.CreateSnapshot(ctx, "box", "third"); !object.IsKind(err, object.KindQuota) || !strings.Contains(err.Error(), "retain 200000 bytes") {
			t.Errorf("a snapshot over the quota: %v", err)
		}
		mustPut(t, n, "file", randomBytes(1, 300_000))
		must(t, n.SetSnapshotSchedule(ctx, "box", SnapshotSchedule{Hourly: 2}))
		waitFor(t, "the schedule to fail", func() bool {
			f, err := n.ScheduleFailure(ctx, "box")
			return err == nil && f != nil && strings.Contains(f.Error, "--snapshot-bytes")
		})
		must(t, n.DeleteSnapshot(ctx, "box", "first"))
		snapshotBox(t, n, "third")
	})
}

func TestSilentClientsGrantIsAwaitedUntilItLapses(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 10_000})
		newGrantee(t, n, root, "dead").wantReserved(n, 8000, 8000, Reservation{Bytes: 8000})
		must(t, putSize(n, ctx, "box", "all", 10_000))
	})
}

func TestLapsedGrantsLoseTheirSpareFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 1 << 40})
		var away []*grantee
		for i := range 6 {
			away = append(away, newGrantee(t, n, root, fmt.Sprint(i)))
			away[i].wantReserved(n, 1000, 256<<20, Reservation{Bytes: 256 << 20})
		}
		time.Sleep(15 * time.Second)
		l, total := ledgerOf(t, n, root), int64(0)
		for i, g := range away {
			grant, _ := l.Grant(g.token.Session)
			if total += grant.Pool.Bytes; !grant.Lapsed || grant.Pool.Bytes < 64<<20 {
				t.Errorf("client %d has %+v", i, grant)
			}
		}
		if total > 1<<30 {
			t.Errorf("the lapsed grants keep %d bytes", total)
		}
	})
}
