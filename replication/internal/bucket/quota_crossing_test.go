package bucket_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// boxAndOther returns a node whose bucket "box" has a quota of 1,000 bytes, and an empty file in the
// bucket "other".
func boxAndOther(t *testing.T) (_ *Node, file object.InodeID) {
	n, ctx := NewNode(t)
	BucketWithScheme(t, n, "other", object.DefaultScheme)
	LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
	other, err := n.Bucket(ctx, "other")
	Must(t, err)
	return n, NewFile(t, n, other.Root, "file", "").ID
}

func TestFileFollowsTheQuotaOfABucketThatItEnters(t *testing.T) {
	for _, by := range []string{"link", "rename"} {
		t.Run(by, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) { growAfterEntering(t, by == "link") })
		})
	}
}

func growAfterEntering(t *testing.T, linked bool) {
	n, file := boxAndOther(t)
	ctx := t.Context()
	WriteAt(t, n, file, 0, make([]byte, 600))
	draft, err := n.Draft(ctx, file)
	Must(t, err)
	WriteAt(t, n, draft.ID, 0, make([]byte, 1001))
	if linked {
		Must(t, n.LinkObject(ctx, "other", "file", "box", "file"))
	} else {
		Must(t, n.RenameObject(ctx, "other", "file", "box", "file", replication.RenameFlags{}))
	}
	Must(t, PutSize(n, ctx, "other", "second", 600))
	assert.Kind(t, n.LinkObject(ctx, "other", "second", "box", "second"), object.KindQuota)
	_, _, err = n.Write(ctx, file, 600, bytes.NewReader(make([]byte, 401)), replication.WriteOptions{Size: 401})
	assert.Kind(t, err, object.KindQuota)
	_, err = n.Publish(ctx, file, draft.ID, 0, replication.SetAttr{})
	assert.Kind(t, err, object.KindQuota)
	WriteAt(t, n, file, 0, make([]byte, 1000))
	WantUsage(t, n, "box", replication.BucketUsage{Bytes: 1000, Inodes: 1})
}

func TestExchangeBetweenBucketsIsCharged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := boxAndOther(t)
		ctx, exchange := t.Context(), replication.RenameFlags{Exchange: true}
		Must(t, errors.Join(PutSize(n, ctx, "box", "mine", 900), PutSize(n, ctx, "other", "large", 1001), PutSize(n, ctx, "other", "fits", 1000)))
		assert.Kind(t, n.RenameObject(ctx, "other", "large", "box", "mine", exchange), object.KindQuota)
		assert.Kind(t, n.RenameObject(ctx, "box", "mine", "other", "large", exchange), object.KindQuota)
		Must(t, n.RenameObject(ctx, "box", "mine", "other", "fits", exchange))
		WantUsage(t, n, "box", replication.BucketUsage{Bytes: 1000, Inodes: 1})
	})
}

func TestMovedDirectoriesDoNotPileUpOverAQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := boxAndOther(t)
		ctx := t.Context()
		_, err := n.SetQuota(ctx, "other", replication.Quota{Bytes: 1000})
		Must(t, errors.Join(err, PutSize(n, ctx, "box", "a/file", 900), PutSize(n, ctx, "other", "b/file", 900),
			n.RenameObject(ctx, "other", "b/", "box", "a/b/", replication.RenameFlags{})))
		WantUsage(t, n, "box", replication.BucketUsage{Bytes: 1800, Inodes: 4})
		Must(t, PutSize(n, ctx, "other", "c/file", 900))
		assert.Kind(t, n.RenameObject(ctx, "other", "c/", "box", "c/", replication.RenameFlags{}), object.KindQuota)
		assert.Kind(t, n.RenameObject(ctx, "box", "a/", "other", "a/", replication.RenameFlags{}), object.KindQuota)
	})
}

// asMount returns the context of a client that buffers what its grant covers.
func asMount(t *testing.T) context.Context {
	return replication.WithQuotaClient(t.Context(), replication.QuotaClient{Grant: object.ClientID{1}, Queues: true})
}

// limitOther gives the bucket "other" a quota of bytes, and returns its root.
func limitOther(t *testing.T, n *Node, size int64) object.InodeID {
	b, err := n.SetQuota(t.Context(), "other", replication.Quota{Bytes: size})
	Must(t, err)
	return b.Root
}

func TestBucketOfALinkNeverRefusesAMountsData(t *testing.T) {
	for name, quota := range map[string]int64{"limited": 20_000, "unlimited": 0} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, file := boxAndOther(t)
				ctx := asMount(t)
				limitOther(t, n, quota)
				Must(t, errors.Join(n.LinkObject(ctx, "other", "file", "box", "file"), PutSize(n, ctx, "box", "full", 1000)))
				Must(t, AppendSize(ctx, n, file, 6000))
				for i := range 2 {
					draft, err := n.Draft(ctx, file)
					Must(t, err)
					WriteAt(t, n, draft.ID, 6000+i*7000, make([]byte, 7000))
					if i == 1 { // the file leaves the bucket in which its draft counts
						Must(t, n.Delete(ctx, "other", "file", replication.Conditions{}))
					}
					_, err = n.Publish(ctx, file, draft.ID, 0, replication.SetAttr{})
					Must(t, err)
				}
				WantUsage(t, n, "box", replication.BucketUsage{Bytes: 21_000, Inodes: 2})
				assert.Kind(t, PutSize(n, ctx, "box", "more", 1), object.KindQuota)
			})
		})
	}
}

func TestLinksMadeWhileEmptyDoNotMultiplyAQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := boxAndOther(t)
		ctx, other := asMount(t), limitOther(t, n, 1000)
		var files []object.InodeID
		for i := range 10 {
			files = append(files, NewFile(t, n, other, fmt.Sprint(i), "").ID)
			Must(t, n.LinkObject(ctx, "other", fmt.Sprint(i), "box", fmt.Sprint(i)))
		}
		for i, file := range files {
			r, err := n.Reserve(replication.WithToken(ctx, replication.Token{Session: object.ClientID{1}, Seq: uint64(i + 1)}), other, replication.ReserveOptions{Least: 1000, Most: 1000})
			Must(t, err)
			if err = AppendSize(ctx, n, file, 1000); r.Bytes == 1000 {
				Must(t, err)
			} else {
				assert.Kind(t, err, object.KindQuota)
			}
			Must(t, n.Delete(ctx, "other", fmt.Sprint(i), replication.Conditions{}))
			time.Sleep(time.Duration(i) * 5 * time.Second) // of the simulated clock: waiting must gain nothing
		}
		WantUsage(t, n, "box", replication.BucketUsage{Bytes: 3000, Inodes: 10}) // its quota, and twice the other's
		err := PutSize(n, ctx, "other", "more", 1)
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "2000 bytes") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}

		Must(t, errors.Join(n.Delete(ctx, "box", "0", replication.Conditions{}), n.Delete(ctx, "box", "1", replication.Conditions{})))
		Eventually(t, "the quota to be free again", func() error { return PutSize(n, ctx, "other", "more", 1000) })
	})
}

func TestUserOfOnlyALinksBucketSpendsItsGrantThere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, file := boxAndOther(t)
		box := BoxRoot(t, n)
		Must(t, n.LinkObject(t.Context(), "other", "file", "box", "file"))
		ctx := replication.WithAuthorized(asMount(t), func() *replication.Authorized { return &replication.Authorized{Buckets: []object.InodeID{box}} })
		_, err := n.Reserve(replication.WithToken(ctx, replication.Token{Session: object.ClientID{1}, Seq: 1}), box, replication.ReserveOptions{Least: 1000, Most: 1000})
		Must(t, errors.Join(err, AppendSize(ctx, n, file, 600)))
		publish := func(off, size int) error {
			draft, err := n.Draft(ctx, file)
			Must(t, err)
			WriteAt(t, n, draft.ID, off, make([]byte, size))
			_, err = n.Publish(ctx, file, draft.ID, 0, replication.SetAttr{})
			return err
		}
		Must(t, publish(600, 400))
		assert.Kind(t, AppendSize(ctx, n, file, 1), object.KindQuota)
		assert.Kind(t, publish(1000, 1), object.KindQuota)
	})
}

func TestFullBucketAllowsRewritingALinkedSparseFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, file := boxAndOther(t)
		ctx := t.Context()
		WriteAt(t, n, file, 1<<20, make([]byte, 1000))
		Must(t, n.LinkObject(ctx, "other", "file", "box", "file"))
		publish := func(off int, cut *int64) error {
			draft, err := n.Draft(ctx, file)
			Must(t, err)
			WriteAt(t, n, draft.ID, off, make([]byte, 1000))
			_, err = n.Publish(ctx, file, draft.ID, 0, replication.SetAttr{Size: cut})
			return err
		}
		Must(t, publish(1<<20, nil))
		assert.Kind(t, publish(1<<20+1, nil), object.KindQuota)
		assert.Kind(t, publish(1<<20+1, new(int64(1<<20+500))), object.KindQuota)
		Must(t, publish(2<<20, new(int64(0))))
		WantUsage(t, n, "box", replication.BucketUsage{Bytes: 1000, Inodes: 1})
	})
}

func TestFullLedgerRefusesNoDataOfALinkedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, file := boxAndOther(t)
		ctx, other := asMount(t), limitOther(t, n, 20_000)
		Must(t, errors.Join(n.LinkObject(ctx, "other", "file", "box", "file"), PutSize(n, ctx, "box", "full", 1000)))
		change := func(op *namespace.LedgerOp) error {
			_, err := n.Parts.Coord.Apply(t.Context(), other.Partition(), &namespace.Command{Ledger: op})
			return err
		}
		Must(t, change(&namespace.LedgerOp{Bucket: other}))
		var ledger *namespace.Ledger
		Must(t, n.Parts.Coord.InView(ctx, other.Partition(), func(v *namespace.View) (err error) {
			ledger, err = v.Ledger(other)
			return err
		}))
		var err error
		for i := 0; err == nil && i <= namespace.MaxGrants; i++ {
			err = change(&namespace.LedgerOp{Bucket: other, Grant: namespace.GrantID{2, byte(i >> 8), byte(i)},
				Issue: namespace.Usage{UnfinishedBytes: 1}, Renew: &namespace.RenewGrant{Brief: true},
				Headroom: namespace.Headroom{Born: ledger.Born, Issued: ledger.Issued, Free: namespace.Usage{UnfinishedBytes: 20_000}}})
		}
		assert.Kind(t, err, object.KindBusy)
		Must(t, AppendSize(ctx, n, file, 6000))
		WantUsage(t, n, "box", replication.BucketUsage{Bytes: 7000, Inodes: 2})
	})
}
