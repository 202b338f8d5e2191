package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// boxAndOther returns a node whose bucket "box" has a quota of 1,000 bytes, and an empty file in the
// bucket "other".
func boxAndOther(t *testing.T) (_ *Node, file object.InodeID) {
	n, ctx := newNode(t)
	mkBox(t, n, "other", object.DefaultScheme)
	limitBox(t, []*Node{n}, Quota{Bytes: 1000})
	other, err := n.Bucket(ctx, "other")
	must(t, err)
	return n, newFile(t, n, other.Root, "file", "").ID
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
	writeAt(t, n, file, 0, make([]byte, 600))
	draft, err := n.Draft(ctx, file)
	must(t, err)
	writeAt(t, n, draft.ID, 0, make([]byte, 1001))
	if linked {
		must(t, n.LinkObject(ctx, "other", "file", "box", "file"))
	} else {
		must(t, n.RenameObject(ctx, "other", "file", "box", "file", RenameFlags{}))
	}
	must(t, putSize(n, ctx, "other", "second", 600))
	assert.Kind(t, n.LinkObject(ctx, "other", "second", "box", "second"), object.KindQuota)
	_, _, err = n.Write(ctx, file, 600, bytes.NewReader(make([]byte, 401)), WriteOptions{Size: 401})
	assert.Kind(t, err, object.KindQuota)
	_, err = n.Publish(ctx, file, draft.ID, 0, SetAttr{})
	assert.Kind(t, err, object.KindQuota)
	writeAt(t, n, file, 0, make([]byte, 1000))
	wantUsage(t, n, "box", BucketUsage{Bytes: 1000, Inodes: 1})
}

func TestExchangeBetweenBucketsIsCharged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := boxAndOther(t)
		ctx, exchange := t.Context(), RenameFlags{Exchange: true}
		must(t, errors.Join(putSize(n, ctx, "box", "mine", 900), putSize(n, ctx, "other", "large", 1001), putSize(n, ctx, "other", "fits", 1000)))
		assert.Kind(t, n.RenameObject(ctx, "other", "large", "box", "mine", exchange), object.KindQuota)
		assert.Kind(t, n.RenameObject(ctx, "box", "mine", "other", "large", exchange), object.KindQuota)
		must(t, n.RenameObject(ctx, "box", "mine", "other", "fits", exchange))
		wantUsage(t, n, "box", BucketUsage{Bytes: 1000, Inodes: 1})
	})
}

func TestMovedDirectoriesDoNotPileUpOverAQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := boxAndOther(t)
		ctx := t.Context()
		_, err := n.SetQuota(ctx, "other", Quota{Bytes: 1000})
		must(t, errors.Join(err, putSize(n, ctx, "box", "a/file", 900), putSize(n, ctx, "other", "b/file", 900),
			n.RenameObject(ctx, "other", "b/", "box", "a/b/", RenameFlags{})))
		wantUsage(t, n, "box", BucketUsage{Bytes: 1800, Inodes: 4})
		must(t, putSize(n, ctx, "other", "c/file", 900))
		assert.Kind(t, n.RenameObject(ctx, "other", "c/", "box", "c/", RenameFlags{}), object.KindQuota)
		assert.Kind(t, n.RenameObject(ctx, "box", "a/", "other", "a/", RenameFlags{}), object.KindQuota)
	})
}

// asMount returns the context of a client that buffers what its grant covers.
func asMount(t *testing.T) context.Context {
	return WithQuotaClient(t.Context(), QuotaClient{Grant: object.ClientID{1}, Queues: true})
}

func appendSize(ctx context.Context, n *Node, file object.InodeID, size int64) error {
	_, _, err := n.Write(ctx, file, 0, bytes.NewReader(make([]byte, size)), WriteOptions{Size: size, Append: true})
	return err
}

// limitOther gives the bucket "other" a quota of bytes, and returns its root.
func limitOther(t *testing.T, n *Node, size int64) object.InodeID {
	b, err := n.SetQuota(t.Context(), "other", Quota{Bytes: size})
	must(t, err)
	return b.Root
}

func TestBucketOfALinkNeverRefusesAMountsData(t *testing.T) {
	for name, quota := range map[string]int64{"limited": 20_000, "unlimited": 0} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, file := boxAndOther(t)
				ctx := asMount(t)
				limitOther(t, n, quota)
				must(t, errors.Join(n.LinkObject(ctx, "other", "file", "box", "file"), putSize(n, ctx, "box", "full", 1000)))
				must(t, appendSize(ctx, n, file, 6000))
				for i := range 2 {
					draft, err := n.Draft(ctx, file)
					must(t, err)
					writeAt(t, n, draft.ID, 6000+i*7000, make([]byte, 7000))
					if i == 1 { // the file leaves the bucket in which its draft counts
						must(t, n.Delete(ctx, "other", "file", Conditions{}))
					}
					_, err = n.Publish(ctx, file, draft.ID, 0, SetAttr{})
					must(t, err)
				}
				wantUsage(t, n, "box", BucketUsage{Bytes: 21_000, Inodes: 2})
				assert.Kind(t, putSize(n, ctx, "box", "more", 1), object.KindQuota)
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
			files = append(files, newFile(t, n, other, fmt.Sprint(i), "").ID)
			must(t, n.LinkObject(ctx, "other", fmt.Sprint(i), "box", fmt.Sprint(i)))
		}
		for i, file := range files {
			r, err := n.Reserve(WithToken(ctx, Token{Session: object.ClientID{1}, Seq: uint64(i + 1)}), other, ReserveOptions{Least: 1000, Most: 1000, QuotaOnly: true})
			must(t, err)
			if err = appendSize(ctx, n, file, 1000); r.Bytes == 1000 {
				must(t, err)
			} else {
				assert.Kind(t, err, object.KindQuota)
			}
			must(t, n.Delete(ctx, "other", fmt.Sprint(i), Conditions{}))
			time.Sleep(time.Duration(i) * 5 * time.Second) // of the simulated clock: waiting must gain nothing
		}
		wantUsage(t, n, "box", BucketUsage{Bytes: 3000, Inodes: 10}) // its quota, and twice the other's
		err := putSize(n, ctx, "other", "more", 1)
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "2000 bytes") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}

		must(t, errors.Join(n.Delete(ctx, "box", "0", Conditions{}), n.Delete(ctx, "box", "1", Conditions{})))
		eventually(t, "the quota to be free again", func() error { return putSize(n, ctx, "other", "more", 1000) })
	})
}

func TestUserOfOnlyALinksBucketSpendsItsGrantThere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, file := boxAndOther(t)
		box := boxRoot(t, n)
		must(t, n.LinkObject(t.Context(), "other", "file", "box", "file"))
		ctx := WithAuthorized(asMount(t), func() *Authorized { return &Authorized{Buckets: []object.InodeID{box}} })
		_, err := n.Reserve(WithToken(ctx, Token{Session: object.ClientID{1}, Seq: 1}), box, ReserveOptions{Least: 1000, Most: 1000, QuotaOnly: true})
		must(t, errors.Join(err, appendSize(ctx, n, file, 600)))
		publish := func(off, size int) error {
			draft, err := n.Draft(ctx, file)
			must(t, err)
			writeAt(t, n, draft.ID, off, make([]byte, size))
			_, err = n.Publish(ctx, file, draft.ID, 0, SetAttr{})
			return err
		}
		must(t, publish(600, 400))
		assert.Kind(t, appendSize(ctx, n, file, 1), object.KindQuota)
		assert.Kind(t, publish(1000, 1), object.KindQuota)
	})
}

func TestFullBucketAllowsRewritingALinkedSparseFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, file := boxAndOther(t)
		ctx := t.Context()
		writeAt(t, n, file, 1<<20, make([]byte, 1000))
		must(t, n.LinkObject(ctx, "other", "file", "box", "file"))
		publish := func(off int, cut *int64) error {
			draft, err := n.Draft(ctx, file)
			must(t, err)
			writeAt(t, n, draft.ID, off, make([]byte, 1000))
			_, err = n.Publish(ctx, file, draft.ID, 0, SetAttr{Size: cut})
			return err
		}
		must(t, publish(1<<20, nil))
		assert.Kind(t, publish(1<<20+1, nil), object.KindQuota)
		assert.Kind(t, publish(1<<20+1, new(int64(1<<20+500))), object.KindQuota)
		must(t, publish(2<<20, new(int64(0))))
		wantUsage(t, n, "box", BucketUsage{Bytes: 1000, Inodes: 1})
	})
}

func TestFullLedgerRefusesNoDataOfALinkedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, file := boxAndOther(t)
		ctx, other := asMount(t), limitOther(t, n, 20_000)
		must(t, errors.Join(n.LinkObject(ctx, "other", "file", "box", "file"), putSize(n, ctx, "box", "full", 1000)))
		change := func(op *namespace.LedgerOp) error {
			_, err := n.coord.Apply(t.Context(), other.Partition(), &namespace.Command{Ledger: op})
			return err
		}
		must(t, change(&namespace.LedgerOp{Bucket: other}))
		var ledger *namespace.Ledger
		must(t, n.coord.InView(ctx, other.Partition(), func(v *namespace.View) (err error) {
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
		must(t, appendSize(ctx, n, file, 6000))
		wantUsage(t, n, "box", BucketUsage{Bytes: 7000, Inodes: 2})
	})
}
