package bucket_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/reclaim"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// makeOnlyBucket creates a bucket with a quota of 1,000 bytes, for a user who may have one.
func makeOnlyBucket(t *testing.T, n *Node, user string) error {
	_, err := n.MakeBucket(t.Context(), user, replication.BucketOptions{Owner: user, Allowance: replication.Allowance{Creator: user, Buckets: 1, Quota: replication.Quota{Bytes: 1000}}})
	return err
}

// deleteWithOpenFile deletes an empty bucket, after it has removed an open file of 1,000 bytes from it.
func deleteWithOpenFile(t *testing.T, n *Node, bucket string) (file object.InodeID, release func()) {
	ctx := t.Context()
	o, err := n.Put(ctx, bucket, "file", strings.NewReader(strings.Repeat("x", 1000)), replication.PutOptions{Size: 1000})
	Must(t, err)
	release = HoldOpen(t, n, o.Inode.ID)
	Must(t, errors.Join(n.Delete(ctx, bucket, "file", replication.Conditions{}), n.DeleteBucket(ctx, bucket)))
	return o.Inode.ID, release
}

func TestDeletedBucketCountsWhileItsFilesAreOpen(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		Must(t, makeOnlyBucket(t, n, "ana"))
		_, err := n.SetQuota(ctx, "ana", replication.Quota{Bytes: 2000})
		Must(t, err)
		_, release := deleteWithOpenFile(t, n, "ana")
		err = makeOnlyBucket(t, n, "ana")
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "still open") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}
		Must(t, makeOnlyBucket(t, n, "ben"))

		release()
		for range 3 { // files that are not open delay nothing
			Must(t, makeOnlyBucket(t, n, "ana"))
			Must(t, errors.Join(PutSize(n, ctx, "ana", "file", 1000), n.Delete(ctx, "ana", "file", replication.Conditions{}), n.DeleteBucket(ctx, "ana")))
		}
	})
}

func TestQuotaOfADeletedBucketLimitsItsOpenFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		Must(t, errors.Join(makeOnlyBucket(t, n, "ana"), makeOnlyBucket(t, n, "ben")))
		file, release := deleteWithOpenFile(t, n, "ana")
		Must(t, wait.Sleep(ctx, 2*reclaim.JanitorInterval)) // of the simulated clock: waiting must gain nothing
		Must(t, AppendSize(ctx, n, file, 1000))
		assert.Kind(t, AppendSize(ctx, n, file, 1), object.KindQuota)

		release()
		for end := time.Now().Add(10 * reclaim.JanitorInterval); len(n.Parts.Cluster.State().Quotas) > 1 && time.Now().Before(end); {
			Must(t, wait.Sleep(ctx, time.Second))
		}
		b, err := n.Bucket(ctx, "ben")
		if Must(t, err); len(n.Parts.Cluster.State().Quotas) != 1 || !b.Quota.Limits() {
			t.Errorf("the quotas are %v, want only that of the empty bucket %s", n.Parts.Cluster.State().Quotas, b.Root)
		}
	})
}

func TestHangingNodeDoesNotPreventReplacingABucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := TwoNodes(t, nil), t.Context()
		n := nodes[0]
		nodes[1].Parts.Cluster.Net.HandleCall(member.MethodOpenFiles, func(context.Context, transport.Peer, []byte) ([]byte, error) {
			return nil, wait.Sleep(ctx, time.Minute)
		})
		Must(t, makeOnlyBucket(t, n, "ana"))
		_, release := deleteWithOpenFile(t, n, "ana")
		assert.Kind(t, makeOnlyBucket(t, n, "ana"), object.KindQuota)
		release()
		Must(t, makeOnlyBucket(t, n, "ana"))
		Must(t, n.DeleteBucket(ctx, "ana"))
	})
}
