package replication

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestNamelessFilesAreChargedForTheirGrowth(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 10_000})
		g := newGrantee(t, n, root, "dir")
		wantBytes := func(want int64) {
			t.Helper()
			if got := used(t, n, "box").Bytes; got != want {
				t.Fatalf("the bucket is charged %d bytes, want %d", got, want)
			}
		}
		must(t, g.write(n, 8000))
		unlinkOpen(t, n, g, "dir")
		wantBytes(0)
		must(t, g.write(n, 4000))
		wantBytes(4000)

		tmp, err := n.Tmpfile(ctx, g.token.Session, root, NewNode{Mode: 0o600}, false)
		must(t, err)
		draft, err := n.Draft(ctx, tmp.ID)
		must(t, err)
		writeAt(t, n, draft.ID, 0, make([]byte, 6000))
		wantBytes(10_000)
		_, err = n.Publish(ctx, tmp.ID, draft.ID, 0, SetAttr{})
		must(t, err)
		wantBytes(10_000)
		assert.Kind(t, g.write(n, 1), object.KindQuota)
		if report, err := n.Check(ctx); err != nil || len(report.Problems) > 0 {
			t.Errorf("%+v, %v", report, err)
		}

		must(t, n.Release(ctx, g.token.Session, []object.InodeID{g.file, tmp.ID}))
		waitFor(t, "the files to be reclaimed", func() bool { return used(t, n, "box").Bytes == 0 })
		checkWholeAtRest(t, n)
	})
}

func TestLinkFromAnotherBucketIsCharged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mkBox(t, n, "other", object.DefaultScheme)
		other, err := n.Bucket(ctx, "other")
		must(t, err)
		root := limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		large, small := newFile(t, n, other.Root, "large", strings.Repeat("x", 1001)), newFile(t, n, other.Root, "small", "text")
		_, err = n.Link(ctx, large.ID, root, "large")
		assert.Kind(t, err, object.KindQuota)
		assert.Kind(t, n.LinkObject(ctx, "other", "large", "box", "large"), object.KindQuota)
		_, err = n.Link(ctx, small.ID, root, "small")
		must(t, err)
		assert.Kind(t, putSize(n, ctx, "box", "rest", 997), object.KindQuota)
		must(t, putSize(n, ctx, "box", "rest", 996))
		_, err = n.Link(ctx, small.ID, root, "again") // the bucket has it already
		must(t, err)
	})
}

func TestRestoreHoldsItsGrowth(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		must(t, putSize(n, ctx, "box", "old", 8000))
		snapshotBox(t, n, "s")
		must(t, n.Delete(ctx, "box", "old", Conditions{}))
		limitBox(t, []*Node{n}, Quota{Bytes: 10_000})
		var competed error
		_, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{KeepNew: true, OnUndo: func(Snapshot) {
			time.Sleep(15 * time.Second) // longer than a grant lasts
			competed = putSize(n, ctx, "box", "new", 2001)
		}})
		must(t, err)
		assert.Kind(t, competed, object.KindQuota)
		start := time.Now()
		if must(t, putSize(n, ctx, "box", "new", 2000)); time.Since(start) > 5*time.Second {
			t.Error("the restore has left its grant to lapse")
		}
	})
}

func TestSavedVersionsSpendTheNodesGrant(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := versionedNode(t)
		root := limitBox(t, []*Node{n}, Quota{Inodes: 100_000})
		file := mustPut(t, n, "log", []byte("text")).Inode.ID
		var entries atomic.Int32
		intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if cmd.Ledger != nil {
				entries.Add(1)
			}
			return send()
		})
		before := used(t, n, "box").Inodes
		for range 10 {
			must(t, n.Snap(t.Context(), file, root, "log"))
			writeAt(t, n, file, 0, []byte("x"))
		}
		if saved := used(t, n, "box").Inodes - before; saved < 10 || entries.Load() > 0 {
			t.Errorf("%d inodes cost %d entries in the ledger", saved, entries.Load())
		}
	})
}

func TestNodeThatMissedAQuotaWritesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCrew(t)
		root := limitBox(t, c.nodes, Quota{Bytes: 1 << 20})
		informed := leaderOf(t, c.nodes, object.Control)
		stale := c.nodes[0]
		if stale == informed {
			stale = c.nodes[1]
		}
		g := newGrantee(t, stale, root, "dir")
		stale.adopting.Lock()
		defer stale.adopting.Unlock()
		_, _ = informed.SetQuota(t.Context(), "box", Quota{Bytes: 10}) // it reports the node that lags
		time.Sleep(time.Second)
		if err := g.write(stale, 1000); err == nil || !strings.Contains(err.Error(), "cannot confirm the bucket settings") {
			t.Errorf("a write under the old quota: %v", err)
		}
	})
}

// outage is a cluster without redundancy, in which victim has the partition of one grantee's file,
// and neither the ledger nor the other's file.
type outage struct {
	n, spare, victim *Node
	near, far        *grantee
}

func newOutage(t *testing.T, q Quota) (o outage) {
	nodes := nodesOf(t, 3, 1, 6)
	ledAsPlanned(t, nodes)
	mkBox(t, nodes[0], "box", object.DefaultScheme)
	root := boxRoot(t, nodes[0])
	o.n = leaderOf(t, nodes, root.Partition())
	for i := 0; o.near == nil || o.far == nil; i++ {
		g := newGrantee(t, o.n, root, fmt.Sprint(i))
		if leader := leaderOf(t, nodes, g.file.Partition()); leader == o.n {
			o.near = g
		} else {
			o.far, o.victim = g, leader
		}
	}
	for _, n := range nodes {
		if n != o.n && n != o.victim {
			o.spare = n
		}
	}
	limitBox(t, nodes, q)
	return o
}

func TestSilentPartitionCountsAsItWasLastKnown(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		o := newOutage(t, Quota{Bytes: 1000})
		mount := o.far
		mount.wantReserved(o.n, 600, 600, Reservation{Bytes: 600})
		must(t, mount.write(o.n, 500))
		mount.wantReserved(o.n, 100, 100, Reservation{Bytes: 100})
		must(t, o.victim.Close())

		// What is left of its share there is of no use to it, and what it has spent counts once.
		mount.wantReserved(o.n, 100, 100, Reservation{Bytes: 100})
		if g, _ := ledgerOf(t, o.n, mount.root).Grant(mount.token.Session); g.Pool.Bytes != 100 {
			t.Errorf("the grant is %+v", g)
		}
		must(t, o.near.write(o.n, 300))
		// This node has never seen the partition, so it cannot tell whether that fits.
		assert.Kind(t, o.near.write(o.spare, 500), object.KindUnavailable)
	})
}

func TestSilentPartitionBlocksNoOthersAllotment(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		o := newOutage(t, Quota{Bytes: 1 << 30})
		must(t, o.far.write(o.n, 100))
		must(t, o.victim.Close())
		var stuck sync.WaitGroup
		defer stuck.Wait()
		stuck.Go(func() {
			_, _, _ = o.n.quota.Spend(t.Context(), txn.Mutation{},
				quota.Growth{In: o.far.root, Partition: o.far.file.Partition(), Usage: namespace.Usage{Bytes: 100}})
		})
		time.Sleep(o.n.coord.Timeout() + time.Second) // it has given up on the partition's leader, and allots
		start := time.Now()
		if must(t, o.near.write(o.n, 100)); time.Since(start) > 8*time.Second {
			t.Errorf("a write took %v", time.Since(start))
		}
	})
}
