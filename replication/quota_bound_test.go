package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests repeat what adds to a bucket outside its quota, to see that the sum stays bounded.

// restoreWithoutDeleting interrupts a restore at its first deletion.
func restoreWithoutDeleting(t *testing.T, n *Node, snapshot string) error {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	writing := false
	_, err := n.RestoreSnapshot(ctx, "box", snapshot, RestoreOptions{NoUndo: true,
		OnChange: func(string, ChangeKind) { writing = true },
		Allow: func(_ string, deletes bool) error {
			if writing && deletes {
				interrupt()
			}
			return ctx.Err()
		}})
	return err
}

func TestInterruptedRestoresStayWithinTwiceTheQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		names := []string{"a", "b", "c", "d"}
		for _, name := range names {
			mustPut(t, n, name, make([]byte, 1000))
			snapshotBox(t, n, name)
			must(t, n.Delete(ctx, "box", name, Conditions{}))
		}
		mustPut(t, n, "new", make([]byte, 1000))
		u := beginUpload(t, n, "new")
		must(t, u.put(n, 1, 1000))
		assert.Kind(t, restoreWithoutDeleting(t, n, "a"), object.KindQuota)
		must(t, u.abort(n))

		for _, name := range names {
			if restoreWithoutDeleting(t, n, name) == nil {
				t.Fatalf("the restore of %s was completed", name)
			}
		}
		wantKeys(t, n, "a new")
		assert.Kind(t, beginUpload(t, n, "new").put(n, 1, 1), object.KindQuota)
		_, err := n.RestoreSnapshot(ctx, "box", "b", RestoreOptions{DryRun: true})
		assert.Kind(t, err, object.KindQuota)

		restoreBox(t, n, "a", RestoreOptions{})
		restoreBox(t, n, "b", RestoreOptions{})
		wantKeys(t, n, "b")
	})
}

func TestRestoreThatAddsNothingNeedsNoAllowance(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "file", randomBytes(1, 5000))
		snapshotBox(t, n, "s")
		mustPut(t, n, "file", randomBytes(2, 5000))
		limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		restoreBox(t, n, "s", RestoreOptions{})

		// Nor does one whose peak fits the quota itself.
		limitBox(t, []*Node{n}, Quota{Bytes: 10_000})
		must(t, errors.Join(n.RenameObject(ctx, "box", "file", "box", "renamed", RenameFlags{}), beginUpload(t, n, "renamed").put(n, 1, 10_000)))
		restoreBox(t, n, "s", RestoreOptions{})
		wantKeys(t, n, "file")
	})
}

func TestUploadsDoNotRefuseARestoreThatOnlyOverwrites(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		mustPut(t, n, "file", randomBytes(1, 900))
		snapshotBox(t, n, "s")
		must(t, beginUpload(t, n, "other").put(n, 1, 200))
		mustPut(t, n, "file", randomBytes(2, 900))
		restoreBox(t, n, "s", RestoreOptions{})
	})
}

// tenantsBucket creates a bucket with a quota of 1,000 bytes, for a user who may have three.
func tenantsBucket(t *testing.T, n *Node, name string) Bucket {
	b, err := n.MakeBucket(t.Context(), name, BucketOptions{Owner: "ana", Allowance: Allowance{Creator: "ana", Buckets: 3, Quota: Quota{Bytes: 1000}}})
	must(t, err)
	return b
}

// listedBytes sums the objects of a bucket, whatever their labels are.
func listedBytes(t *testing.T, n *Node, bucket string) (sum int64) {
	page, err := n.List(t.Context(), bucket, ListOptions{})
	must(t, err)
	for _, o := range page.Objects {
		sum += o.Inode.Size
	}
	return sum
}

func TestMovingDirectoriesAroundGainsAtMostAQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		names := []string{"one", "two", "three"}
		for _, name := range names {
			tenantsBucket(t, n, name)
		}
		unlessRefused := func(err error) {
			if !object.IsKind(err, object.KindQuota) && !object.IsKind(err, object.KindNotFound) {
				must(t, err)
			}
		}
		for i := range 18 {
			from, to, dir := names[i%3], names[(i+1+i/3%2)%3], fmt.Sprint("all/", i, "/")
			unlessRefused(putSize(n, ctx, from, "all/sub/file", 1))
			unlessRefused(putSize(n, ctx, from, fmt.Sprint("all/sub/before", i), 900))
			unlessRefused(n.RenameObject(ctx, from, "all/", to, dir, RenameFlags{}))
			waitFor(t, "the labels", func() bool { marks := n.LabelMarks(); return !marks.Any() })
			for j := range 4 { // the node has just seen this directory in its old bucket
				unlessRefused(putSize(n, ctx, to, fmt.Sprint(dir, "sub/after", j), 900))
			}
			if stored := listedBytes(t, n, to); stored > 2000 {
				t.Fatalf("after %d moves, %s has %d bytes", i+1, to, stored)
			}
		}
	})
}

func TestDeletingTheOldBucketOfADirectoryGainsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		tenantsBucket(t, n, "kept")
		for i := range 5 {
			passing := tenantsBucket(t, n, "passing")
			must(t, putSize(n, ctx, "passing", "dir/sub/file", 900))
			dir := fmt.Sprint(i, "/")
			if err := n.RenameObject(ctx, "passing", "dir/", "kept", dir, RenameFlags{}); object.IsKind(err, object.KindQuota) {
				break
			}
			must(t, n.DeleteBucket(ctx, "passing"))
			if used, err := n.BucketUsage(ctx, passing); err != nil || used.Bytes == 0 {
				t.Fatalf("the deletion has waited for the relabeling: %+v, %v", used, err)
			}
			assert.Kind(t, putSize(n, ctx, "kept", dir+"sub/large", 5000), object.KindQuota)
			waitFor(t, "the labels", func() bool { marks := n.LabelMarks(); return !marks.Any() })
		}
		if stored := listedBytes(t, n, "kept"); stored != 1800 {
			t.Errorf("the bucket has %d bytes", stored)
		}
	})
}

func TestDeletingABucketEndsItsUploads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		other := beginUpload(t, n, "key")
		for range 3 {
			b := tenantsBucket(t, n, "passing")
			for i := range 4 {
				u, err := n.CreateUpload(ctx, "passing", fmt.Sprint(i, "/key"), PutOptions{})
				must(t, err)
				_, err = n.PutPart(ctx, "passing", u.Key, u.ID, 1, bytes.NewReader(make([]byte, 250)), 250)
				must(t, err)
			}
			must(t, n.DeleteBucket(ctx, "passing"))
			h, err := n.BucketHoldings(ctx, b)
			if must(t, err); h.Uploads != (BucketUsage{}) {
				t.Fatalf("the deleted bucket has the uploads %+v", h.Uploads)
			}
		}
		must(t, other.put(n, 1, 1))
	})
}

func TestQuotaOfBytesBoundsEmptyUploads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limitBox(t, []*Node{n}, Quota{Bytes: 1000})
		var last partsOf
		for range 1024 {
			last = beginUpload(t, n, "key")
		}
		_, err := n.CreateUpload(ctx, "box", "key", PutOptions{})
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "unfinished uploads (1024,") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}
		must(t, errors.Join(putSize(n, ctx, "box", "file", 1000), putSize(n, ctx, "box", "file", 1000), last.abort(n)))
		beginUpload(t, n, "key")
	})
}
