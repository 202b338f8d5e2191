package bucket_test

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// wantAccepted compares what a client gets for bytes that it claims to have accepted.
func wantAccepted(t *testing.T, n *Node, g *Grantee, bytes, want int64) {
	t.Helper()
	r, err := n.Reserve(replication.WithToken(t.Context(), g.Next()), g.Root, replication.ReserveOptions{Least: bytes, Most: 2 * bytes, Accepted: true})
	if Must(t, err); r.Bytes != want {
		t.Errorf("got %d of %d accepted bytes, want %d", r.Bytes, bytes, want)
	}
}

func TestGraceOfANewQuotaIsBoundedForAllClients(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const ceiling = 1000 + 1<<30
		nodes := NodesOf(t, 1, 1, 2)
		n := nodes[0]
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		root := BoxRoot(t, n)
		first, second := NewGrantee(t, n, root, "first"), NewGrantee(t, n, root, "second")
		LimitBox(t, nodes, replication.Quota{Bytes: 1000})

		assert.Kind(t, first.Write(n, 5000), object.KindQuota)
		wantAccepted(t, n, first, 5000, 5000)
		Must(t, first.Write(n, 5000))
		assert.Kind(t, first.Write(n, 1), object.KindQuota)

		LimitBox(t, nodes, replication.Quota{Bytes: 2000}) // starts no other grace
		wantAccepted(t, n, second, ceiling-4999, 0)
		wantAccepted(t, n, second, ceiling-5000, ceiling-5000)
		wantAccepted(t, n, first, 1, 0)
		wantAccepted(t, n, second, 0, 0)
		wantAccepted(t, n, first, 1, 1)
		time.Sleep(11 * time.Minute)
		wantAccepted(t, n, second, 1, 0)
	})
}

func TestGraceOutlastsAQuotaThatOthersFill(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const quota = 2 << 30
		nodes := NodesOf(t, 1, 1, 2)
		n := nodes[0]
		BucketWithScheme(t, n, "box", object.DefaultScheme)
		root := BoxRoot(t, n)
		mount, other := NewGrantee(t, n, root, "mount"), NewGrantee(t, n, root, "other")
		LimitBox(t, nodes, replication.Quota{Bytes: quota})
		r, err := n.Reserve(replication.WithToken(t.Context(), other.Next()), root, replication.ReserveOptions{Least: quota, Most: quota})
		if Must(t, err); r.Bytes != quota {
			t.Fatalf("the other client has %d bytes", r.Bytes)
		}

		wantAccepted(t, n, mount, 1<<30+1, 0)
		wantAccepted(t, n, mount, 5000, 5000)
		Must(t, mount.Write(n, 5000))
	})
}

func TestQuotaOfAnEmptyBucketHasNoGrace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 1, 1, 2)
		BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
		root := LimitBox(t, nodes, replication.Quota{Bytes: 1000})
		wantAccepted(t, nodes[0], NewGrantee(t, nodes[0], root, "late"), 1001, 0)
	})
}

func TestGraceAndSuccessionAdmitAWriteTogether(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := NodesOf(t, 1, 1, 2)[0]
		UseLateLimits(t, n)
		WantSound(t, n)
	})
}
