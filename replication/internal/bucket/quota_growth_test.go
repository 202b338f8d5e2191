package bucket_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestNamelessFilesAreChargedForTheirGrowth(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10_000})
		g := NewGrantee(t, n, root, "dir")
		wantBytes := func(want int64) {
			t.Helper()
			if got := UsageOf(t, n, "box").Bytes; got != want {
				t.Fatalf("the bucket is charged %d bytes, want %d", got, want)
			}
		}
		Must(t, g.Write(n, 8000))
		UnlinkOpen(t, n, g, "dir")
		wantBytes(0)
		Must(t, g.Write(n, 4000))
		wantBytes(4000)

		tmp, err := n.Tmpfile(ctx, g.Token.Session, root, replication.NewNode{Mode: 0o600}, false)
		Must(t, err)
		draft, err := n.Draft(ctx, tmp.ID)
		Must(t, err)
		WriteAt(t, n, draft.ID, 0, make([]byte, 6000))
		wantBytes(10_000)
		_, err = n.Publish(ctx, tmp.ID, draft.ID, 0, replication.SetAttr{})
		Must(t, err)
		wantBytes(10_000)
		assert.Kind(t, g.Write(n, 1), object.KindQuota)
		if report, err := n.Check(ctx); err != nil || len(report.Problems) > 0 {
			t.Errorf("%+v, %v", report, err)
		}

		Must(t, n.Release(ctx, g.Token.Session, []object.InodeID{g.File, tmp.ID}))
		WaitFor(t, "the files to be reclaimed", func() bool { return UsageOf(t, n, "box").Bytes == 0 })
		CheckWholeAtRest(t, n)
	})
}

func TestLinkFromAnotherBucketIsCharged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		BucketWithScheme(t, n, "other", object.DefaultScheme)
		other, err := n.Bucket(ctx, "other")
		Must(t, err)
		root := LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		large, small := NewFile(t, n, other.Root, "large", strings.Repeat("x", 1001)), NewFile(t, n, other.Root, "small", "text")
		_, err = n.Link(ctx, large.ID, root, "large")
		assert.Kind(t, err, object.KindQuota)
		assert.Kind(t, n.LinkObject(ctx, "other", "large", "box", "large"), object.KindQuota)
		_, err = n.Link(ctx, small.ID, root, "small")
		Must(t, err)
		assert.Kind(t, PutSize(n, ctx, "box", "rest", 997), object.KindQuota)
		Must(t, PutSize(n, ctx, "box", "rest", 996))
		_, err = n.Link(ctx, small.ID, root, "again") // the bucket has it already
		Must(t, err)
	})
}

func TestRestoreHoldsItsGrowth(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		Must(t, PutSize(n, ctx, "box", "old", 8000))
		SnapshotBox(t, n, "s")
		Must(t, n.Delete(ctx, "box", "old", replication.Conditions{}))
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10_000})
		var competed error
		_, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{KeepNew: true, OnUndo: func(replication.Snapshot) {
			time.Sleep(15 * time.Second) // longer than a grant lasts
			competed = PutSize(n, ctx, "box", "new", 2001)
		}})
		Must(t, err)
		assert.Kind(t, competed, object.KindQuota)
		start := time.Now()
		if Must(t, PutSize(n, ctx, "box", "new", 2000)); time.Since(start) > 5*time.Second {
			t.Error("the restore has left its grant to lapse")
		}
	})
}

func TestSavedVersionsSpendTheNodesGrant(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		root := LimitBox(t, []*Node{n}, replication.Quota{Inodes: 100_000})
		file := MustPut(t, n, "log", []byte("text")).Inode.ID
		var entries atomic.Int32
		Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
			if cmd.Ledger != nil {
				entries.Add(1)
			}
			return send()
		})
		before := UsageOf(t, n, "box").Inodes
		for range 10 {
			Must(t, n.Snap(t.Context(), file, root, "log"))
			WriteAt(t, n, file, 0, []byte("x"))
		}
		if saved := UsageOf(t, n, "box").Inodes - before; saved < 10 || entries.Load() > 0 {
			t.Errorf("%d inodes cost %d entries in the ledger", saved, entries.Load())
		}
	})
}

func TestNodeThatMissedAQuotaWritesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := NewTrio(t)
		root := LimitBox(t, c.Nodes, replication.Quota{Bytes: 1 << 20})
		informed := LeaderOf(t, c.Nodes, object.Control)
		stale := c.Nodes[0]
		if stale == informed {
			stale = c.Nodes[1]
		}
		g := NewGrantee(t, stale, root, "dir")
		stale.Parts.Adopting.Lock()
		defer stale.Parts.Adopting.Unlock()
		_, _ = informed.SetQuota(t.Context(), "box", replication.Quota{Bytes: 10}) // it reports the node that lags
		time.Sleep(time.Second)
		if err := g.Write(stale, 1000); err == nil || !strings.Contains(err.Error(), "cannot confirm the bucket settings") {
			t.Errorf("a write under the old quota: %v", err)
		}
	})
}

// outage is a cluster without redundancy, in which victim has the partition of one grantee's file,
// and neither the ledger nor the other's file.
type outage struct {
	n, spare, victim *Node
	near, far        *Grantee
}

func newOutage(t *testing.T, q replication.Quota) (o outage) {
	nodes := NodesOf(t, 3, 1, 6)
	AwaitPlannedLeaders(t, nodes)
	BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
	root := BoxRoot(t, nodes[0])
	o.n = LeaderOf(t, nodes, root.Partition())
	for i := 0; o.near == nil || o.far == nil; i++ {
		g := NewGrantee(t, o.n, root, fmt.Sprint(i))
		if leader := LeaderOf(t, nodes, g.File.Partition()); leader == o.n {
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
	LimitBox(t, []*Node{o.n, o.victim, o.spare}, q) // the first reads the usage
	return o
}

func TestSilentPartitionCountsAsItWasLastKnown(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		o := newOutage(t, replication.Quota{Bytes: 1000})
		mount := o.far
		mount.WantReserved(o.n, 600, 600, replication.Reservation{Bytes: 600})
		Must(t, mount.Write(o.n, 500))
		mount.WantReserved(o.n, 100, 100, replication.Reservation{Bytes: 100})
		Must(t, o.victim.Close())

		// What is left of its share there is of no use to it, and what it has spent counts once.
		mount.WantReserved(o.n, 100, 100, replication.Reservation{Bytes: 100})
		if g, _ := ledgerOf(t, o.n, mount.Root).Grant(mount.Token.Session); g.Pool.Bytes != 100 {
			t.Errorf("the grant is %+v", g)
		}
		Must(t, o.near.Write(o.n, 300))
		// This node has never seen the partition, so it cannot tell whether that fits.
		assert.Kind(t, o.near.Write(o.spare, 500), object.KindUnavailable)
	})
}

func TestSilentPartitionBlocksNoOthersAllotment(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		o := newOutage(t, replication.Quota{Bytes: 1 << 30})
		Must(t, o.far.Write(o.n, 100))
		Must(t, o.victim.Close())
		var stuck sync.WaitGroup
		defer stuck.Wait()
		stuck.Go(func() {
			_, _, _ = o.n.Parts.Quota.Spend(t.Context(), txn.Mutation{},
				quota.Growth{In: o.far.Root, Partition: o.far.File.Partition(), Usage: namespace.Usage{Bytes: 100}})
		})
		time.Sleep(o.n.Parts.Coord.Timeout() + time.Second) // it has given up on the partition's leader, and allots
		start := time.Now()
		if Must(t, o.near.Write(o.n, 100)); time.Since(start) > 8*time.Second {
			t.Errorf("a write took %v", time.Since(start))
		}
	})
}

func TestRestoreThatEndsDuringARenewalReleasesItsGrant(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		Must(t, PutSize(n, ctx, "box", "old", 8000))
		SnapshotBox(t, n, "s")
		Must(t, n.Delete(ctx, "box", "old", replication.Conditions{}))
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10_000})
		renewing, inFlight := wait.NewSignal(), make(chan []byte, 1)
		slowRenewals := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			cmd, err := namespace.DecodeCommand(entry)
			switch {
			case err != nil || cmd.Ledger == nil || cmd.Ledger.Renew == nil || cmd.Ledger.Renew.Was == 0:
			case cmd.Ledger.Renew.Brief:
				renewing.Notify()
				if err := wait.Sleep(ctx, 100*time.Millisecond); err != nil {
					inFlight <- entry
					return nil, err
				}
			case len(inFlight) > 0: // an entry commits although its proposer has given up
				if _, err := n.Parts.Coord.Access.Propose(ctx, id, <-inFlight); err != nil {
					return nil, err
				}
			}
			return n.Parts.Coord.Access.Propose(ctx, id, entry)
		}
		n.Parts.Coord.Hooks.Propose.Store(&slowRenewals)
		_, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{KeepNew: true, OnUndo: func(replication.Snapshot) { <-renewing }})
		Must(t, err)
		start := time.Now()
		if Must(t, PutSize(n, ctx, "box", "new", 2000)); time.Since(start) > 5*time.Second {
			t.Error("the restore has left its grant to lapse")
		}
	})
}
