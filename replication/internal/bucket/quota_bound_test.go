package bucket_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These tests repeat what adds to a bucket outside its quota, to see that the sum stays bounded.

// restoreWithoutDeleting interrupts a restore at its first deletion.
func restoreWithoutDeleting(t *testing.T, n *Node, snapshot string) error {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	writing := false
	_, err := n.RestoreSnapshot(ctx, "box", snapshot, replication.RestoreOptions{NoUndo: true,
		OnChange: func(string, replication.ChangeKind) { writing = true },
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
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		names := []string{"a", "b", "c", "d"}
		for _, name := range names {
			MustPut(t, n, name, make([]byte, 1000))
			SnapshotBox(t, n, name)
			Must(t, n.Delete(ctx, "box", name, replication.Conditions{}))
		}
		MustPut(t, n, "new", make([]byte, 1000))
		u := BeginUpload(t, n, "new")
		Must(t, u.Put(n, 1, 1000))
		assert.Kind(t, restoreWithoutDeleting(t, n, "a"), object.KindQuota)
		Must(t, u.Abort(n))

		for _, name := range names {
			if restoreWithoutDeleting(t, n, name) == nil {
				t.Fatalf("the restore of %s was completed", name)
			}
		}
		WantKeys(t, n, "a new")
		assert.Kind(t, BeginUpload(t, n, "new").Put(n, 1, 1), object.KindQuota)
		_, err := n.RestoreSnapshot(ctx, "box", "b", replication.RestoreOptions{DryRun: true})
		assert.Kind(t, err, object.KindQuota)

		RestoreBox(t, n, "a", replication.RestoreOptions{})
		RestoreBox(t, n, "b", replication.RestoreOptions{})
		WantKeys(t, n, "b")
	})
}

func TestRestoreThatAddsNothingNeedsNoAllowance(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "file", RandomBytes(1, 5000))
		SnapshotBox(t, n, "s")
		MustPut(t, n, "file", RandomBytes(2, 5000))
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		RestoreBox(t, n, "s", replication.RestoreOptions{})

		// Nor does one whose peak fits the quota itself.
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 10_000})
		Must(t, errors.Join(n.RenameObject(ctx, "box", "file", "box", "renamed", replication.RenameFlags{}), BeginUpload(t, n, "renamed").Put(n, 1, 10_000)))
		RestoreBox(t, n, "s", replication.RestoreOptions{})
		WantKeys(t, n, "file")
	})
}

func TestUploadsDoNotRefuseARestoreThatOnlyOverwrites(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		MustPut(t, n, "file", RandomBytes(1, 900))
		SnapshotBox(t, n, "s")
		Must(t, BeginUpload(t, n, "other").Put(n, 1, 200))
		MustPut(t, n, "file", RandomBytes(2, 900))
		RestoreBox(t, n, "s", replication.RestoreOptions{})
	})
}

// tenantsBucket creates a bucket with a quota of 1,000 bytes, for a user who may have three.
func tenantsBucket(t *testing.T, n *Node, name string) replication.Bucket {
	b, err := n.MakeBucket(t.Context(), name, replication.BucketOptions{Owner: "ana", Allowance: replication.Allowance{Creator: "ana", Buckets: 3, Quota: replication.Quota{Bytes: 1000}}})
	Must(t, err)
	return b
}

// listedBytes sums the objects of a bucket, whatever their labels are.
func listedBytes(t *testing.T, n *Node, bucket string) (sum int64) {
	page, err := n.List(t.Context(), bucket, replication.ListOptions{})
	Must(t, err)
	for _, o := range page.Objects {
		sum += o.Inode.Size
	}
	return sum
}

func TestMovingDirectoriesAroundGainsAtMostAQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		names := []string{"one", "two", "three"}
		for _, name := range names {
			tenantsBucket(t, n, name)
		}
		unlessRefused := func(err error) {
			if !object.IsKind(err, object.KindQuota) && !object.IsKind(err, object.KindNotFound) {
				Must(t, err)
			}
		}
		for i := range 18 {
			from, to, dir := names[i%3], names[(i+1+i/3%2)%3], fmt.Sprint("all/", i, "/")
			unlessRefused(PutSize(n, ctx, from, "all/sub/file", 1))
			unlessRefused(PutSize(n, ctx, from, fmt.Sprint("all/sub/before", i), 900))
			unlessRefused(n.RenameObject(ctx, from, "all/", to, dir, replication.RenameFlags{}))
			WaitFor(t, "the labels", func() bool { marks := n.LabelMarks(); return !marks.Any() })
			for j := range 4 { // the node has just seen this directory in its old bucket
				unlessRefused(PutSize(n, ctx, to, fmt.Sprint(dir, "sub/after", j), 900))
			}
			if stored := listedBytes(t, n, to); stored > 2000 {
				t.Fatalf("after %d moves, %s has %d bytes", i+1, to, stored)
			}
		}
	})
}

func TestDeletingTheOldBucketOfADirectoryGainsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		tenantsBucket(t, n, "kept")
		for i := range 5 {
			passing := tenantsBucket(t, n, "passing")
			Must(t, PutSize(n, ctx, "passing", "dir/sub/file", 900))
			dir := fmt.Sprint(i, "/")
			if err := n.RenameObject(ctx, "passing", "dir/", "kept", dir, replication.RenameFlags{}); object.IsKind(err, object.KindQuota) {
				break
			}
			Must(t, n.DeleteBucket(ctx, "passing"))
			if used, err := n.BucketUsage(ctx, passing); err != nil || used.Bytes == 0 {
				t.Fatalf("the deletion has waited for the relabeling: %+v, %v", used, err)
			}
			assert.Kind(t, PutSize(n, ctx, "kept", dir+"sub/large", 5000), object.KindQuota)
			WaitFor(t, "the labels", func() bool { marks := n.LabelMarks(); return !marks.Any() })
		}
		if stored := listedBytes(t, n, "kept"); stored != 1800 {
			t.Errorf("the bucket has %d bytes", stored)
		}
	})
}

func TestDeletingABucketEndsItsUploads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		other := BeginUpload(t, n, "key")
		for range 3 {
			b := tenantsBucket(t, n, "passing")
			for i := range 4 {
				u, err := n.CreateUpload(ctx, "passing", fmt.Sprint(i, "/key"), replication.PutOptions{})
				Must(t, err)
				_, err = n.PutPart(ctx, "passing", u.Key, u.ID, 1, bytes.NewReader(make([]byte, 250)), 250)
				Must(t, err)
			}
			Must(t, n.DeleteBucket(ctx, "passing"))
			h, err := n.BucketHoldings(ctx, b)
			if Must(t, err); h.Uploads != (replication.BucketUsage{}) {
				t.Fatalf("the deleted bucket has the uploads %+v", h.Uploads)
			}
		}
		Must(t, other.Put(n, 1, 1))
	})
}

func TestQuotaOfBytesBoundsEmptyUploads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000})
		var last MultipartUpload
		for range 1024 {
			last = BeginUpload(t, n, "key")
		}
		_, err := n.CreateUpload(ctx, "box", "key", replication.PutOptions{})
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "unfinished uploads (1024,") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}
		Must(t, errors.Join(PutSize(n, ctx, "box", "file", 1000), PutSize(n, ctx, "box", "file", 1000), last.Abort(n)))
		BeginUpload(t, n, "key")
	})
}
