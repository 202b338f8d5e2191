package mounts_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRecallsOfCachedLocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var nodes []*Node
		for i := range 3 {
			cfg := MemberConfig(t, fmt.Sprintf("n%d", i+1))
			cfg.Partitions, cfg.LeasePeriod = 1, time.Hour
			if i > 0 {
				cfg.Join = []string{nodes[0].Config.Peer}
			}
			nodes = append(nodes, OpenMember(t, cfg))
		}
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		f, k := NewFile(t, nodes[0], BoxRoot(t, nodes[0]), "f", "x").ID, ExclusiveLock(1, 0, 9)
		holder, other := NewLocker(t, nodes[1]), NewLocker(t, nodes[2])

		t.Log("a marker that is taken later than a waiter joins is recalled too")
		holder.Lock(f, k)
		done := other.Waits(f, k)
		queued(t, nodes, f, 1)
		holder.Lock(f, MarkerLock(1, 7))
		holder.AwaitRecall(7)
		holder.Unlock(f, k)
		holder.Unlock(f, MarkerLock(1, 7))
		Must(t, decided(t, "the recalled lock", done))
		other.Unlock(f, k)

		t.Log("the locks of a session that does not poll stay in force")
		holder.Lock(f, MarkerLock(1, 8))
		holder.Lock(f, k)
		if a, err := other.Node.Lock(other.Next(), f, k, 0); err != nil || a.Granted {
			t.Fatalf("got %+v, %v, want a conflict", a, err)
		}
		t.Log("and it still gets recalls when it is back")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() {
			for wait.Sleep(ctx, 10*time.Millisecond) == nil {
				_, _ = other.Node.TestLock(ctx, f, k) // awaitRecall checks the effect
			}
		}()
		holder.AwaitRecall(8)
		stop()

		Must(t, holder.Node.CloseLease(t.Context(), holder.Session))
		_, err = holder.Node.LockRecalls(t.Context(), holder.Session, 0)
		assert.Kind(t, err, object.KindSessionEnded)
		Must(t, decided(t, "the lock of an ended session", other.Waits(f, k)))
	})
}
