package replication

import (
	"bytes"
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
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

func TestAcceptedDataOverdrawsTheBucketOfALink(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, file := boxAndOther(t)
		ctx := WithQuotaClient(t.Context(), QuotaClient{Grant: object.ClientID{1}, Queues: true})
		must(t, errors.Join(n.LinkObject(ctx, "other", "file", "box", "file"), putSize(n, ctx, "box", "full", 1000)))
		add := func(size int64) error {
			_, _, err := n.Write(ctx, file, 0, bytes.NewReader(make([]byte, size)), WriteOptions{Size: size, Append: true})
			return err
		}
		must(t, add(600))
		draft, err := n.Draft(ctx, file)
		must(t, err)
		writeAt(t, n, draft.ID, 600, make([]byte, 400))
		_, err = n.Publish(ctx, file, draft.ID, 0, SetAttr{})
		must(t, err)
		assert.Kind(t, add(1), object.KindQuota)
		wantUsage(t, n, "box", BucketUsage{Bytes: 2000, Inodes: 2})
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
