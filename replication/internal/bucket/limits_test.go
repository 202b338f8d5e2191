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
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestBucketLimitHoldsUnderConcurrentCreations(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, quota := ThreeNodes(t), replication.Quota{Bytes: 64 << 10}
		AwaitReplicas(t, nodes[0], 3, 3)
		var leader *Node
		var others []*Node
		for _, n := range nodes {
			if n.LeadsControlGroup() {
				leader = n
			} else {
				others = append(others, n)
			}
		}
		race := func(user string, meanwhile func()) {
			o := replication.BucketOptions{Owner: user, Allowance: replication.Allowance{Creator: user, Buckets: 3, Quota: quota}}
			var made atomic.Int64
			var clients sync.WaitGroup
			for i := range 8 {
				clients.Go(func() {
					name := fmt.Sprint(user, "-", i)
					err := Resend(t.Context(), txn.NewSessionToken(), func(ctx context.Context) error {
						_, err := others[i%2].MakeBucket(ctx, name, o)
						return err
					})
					if err == nil {
						made.Add(1)
						if b, err := others[1-i%2].Bucket(t.Context(), name); err == nil && b.Quota != quota {
							t.Errorf("the other node sees %s with the quota %+v", name, b.Quota)
						}
					} else if !object.IsKind(err, object.KindQuota) {
						t.Errorf("creating %s: %v", name, err)
					}
				})
			}
			meanwhile()
			clients.Wait()
			all, err := others[0].Buckets(t.Context())
			owned := 0
			for _, b := range all {
				if b.Owner == user {
					owned++
					_, err := others[1].Put(t.Context(), b.Name, "big", strings.NewReader(strings.Repeat("x", 100<<10)), replication.PutOptions{Size: 100 << 10})
					assert.Kind(t, err, object.KindQuota)
				}
			}
			if err != nil || owned != 3 || made.Load() != 3 {
				t.Fatalf("%s has %d buckets after %d successes, want 3: %v", user, owned, made.Load(), err)
			}
		}
		race("ana", func() {})
		race("ben", func() {
			for deadline := time.Now().Add(time.Minute); len(leader.Parts.Cluster.State().Quotas) == 3 && time.Now().Before(deadline); {
				time.Sleep(100 * time.Microsecond)
			}
			if err := leader.Close(); err != nil {
				t.Error(err)
			}
		})
		if quotas := others[0].Parts.Cluster.State().Quotas; len(quotas) != 6 {
			t.Errorf("refused buckets have left quotas: %v", quotas)
		}
	})
}

func TestQuotaEndsWithItsOwnBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		create := func() {
			_, err := n.MakeBucket(ctx, "again", replication.BucketOptions{Allowance: replication.Allowance{Quota: replication.Quota{Bytes: 1000}}})
			Must(t, err)
		}
		wantQuotas := func(want int, after string) {
			Must(t, n.Parts.Coord.AwaitAdoption(ctx))
			if quotas := n.Parts.Cluster.State().Quotas; len(quotas) != want {
				t.Errorf("after %s, the quotas are %v, want %d", after, quotas, want)
			}
		}
		create()
		token := txn.NewSessionToken()
		Must(t, n.DeleteBucket(replication.WithToken(ctx, token), "again"))
		create()
		token.Retry = true
		Must(t, n.DeleteBucket(replication.WithToken(ctx, token), "again"))
		wantQuotas(1, "a repeated deletion of the earlier bucket")
		Must(t, n.DeleteBucket(ctx, "again"))
		create()
		Must(t, n.Rmdir(ctx, object.RootInode, "again"))
		wantQuotas(0, "rmdir")
	})
}

func TestUploadOfADeletedBucketTakesNoParts(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		up, err := n.CreateUpload(ctx, "box", "big", replication.PutOptions{})
		Must(t, err)
		Must(t, n.DeleteBucket(ctx, "box"))
		_, err = n.MakeBucket(ctx, "box", replication.BucketOptions{Allowance: replication.Allowance{Quota: replication.Quota{Bytes: 1000}}})
		Must(t, err)
		_, err = n.PutPart(ctx, "box", "big", up.ID, 1, strings.NewReader(strings.Repeat("x", 100_000)), 100_000)
		assert.Kind(t, err, object.KindNotFound)
	})
}
