package replication

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// makeOnlyBucket creates a bucket with a quota of 1,000 bytes, for a user who may have one.
func makeOnlyBucket(t *testing.T, n *Node, user string) error {
	_, err := n.MakeBucket(t.Context(), user, BucketOptions{Owner: user, Allowance: Allowance{Creator: user, Buckets: 1, Quota: Quota{Bytes: 1000}}})
	return err
}

// deleteWithOpenFile deletes an empty bucket, after it has removed an open file of 1,000 bytes from it.
func deleteWithOpenFile(t *testing.T, n *Node, bucket string) (file object.InodeID, release func()) {
	ctx := t.Context()
	o, err := n.Put(ctx, bucket, "file", strings.NewReader(strings.Repeat("x", 1000)), PutOptions{Size: 1000})
	must(t, err)
	release = holdOpen(t, n, o.Inode.ID)
	must(t, errors.Join(n.Delete(ctx, bucket, "file", Conditions{}), n.DeleteBucket(ctx, bucket)))
	return o.Inode.ID, release
}

func TestDeletedBucketCountsWhileItsFilesAreOpen(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		must(t, makeOnlyBucket(t, n, "ana"))
		_, err := n.SetQuota(ctx, "ana", Quota{Bytes: 2000})
		must(t, err)
		_, release := deleteWithOpenFile(t, n, "ana")
		err = makeOnlyBucket(t, n, "ana")
		if assert.Kind(t, err, object.KindQuota); !strings.Contains(err.Error(), "still open") {
			t.Errorf("the refusal does not name its cause: %v", err)
		}
		must(t, makeOnlyBucket(t, n, "ben"))

		release()
		for range 3 { // files that are not open delay nothing
			must(t, makeOnlyBucket(t, n, "ana"))
			must(t, errors.Join(putSize(n, ctx, "ana", "file", 1000), n.Delete(ctx, "ana", "file", Conditions{}), n.DeleteBucket(ctx, "ana")))
		}
	})
}

func TestQuotaOfADeletedBucketLimitsItsOpenFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		must(t, errors.Join(makeOnlyBucket(t, n, "ana"), makeOnlyBucket(t, n, "ben")))
		file, release := deleteWithOpenFile(t, n, "ana")
		must(t, wait.Sleep(ctx, 2*janitorEvery)) // of the simulated clock: waiting must gain nothing
		must(t, appendSize(ctx, n, file, 1000))
		assert.Kind(t, appendSize(ctx, n, file, 1), object.KindQuota)

		release()
		for end := time.Now().Add(10 * janitorEvery); len(n.cluster.State().Quotas) > 1 && time.Now().Before(end); {
			must(t, wait.Sleep(ctx, time.Second))
		}
		b, err := n.Bucket(ctx, "ben")
		if must(t, err); len(n.cluster.State().Quotas) != 1 || !b.Quota.Limits() {
			t.Errorf("the quotas are %v, want only that of the empty bucket %s", n.cluster.State().Quotas, b.Root)
		}
	})
}

func TestHangingNodeDoesNotPreventReplacingABucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := twoNodes(t, nil), t.Context()
		n := nodes[0]
		nodes[1].cluster.Net.HandleCall(member.MethodOpenFiles, func(context.Context, transport.Peer, []byte) ([]byte, error) {
			return nil, wait.Sleep(ctx, time.Minute)
		})
		must(t, makeOnlyBucket(t, n, "ana"))
		_, release := deleteWithOpenFile(t, n, "ana")
		assert.Kind(t, makeOnlyBucket(t, n, "ana"), object.KindQuota)
		release()
		must(t, makeOnlyBucket(t, n, "ana"))
		must(t, n.DeleteBucket(ctx, "ana"))
	})
}
