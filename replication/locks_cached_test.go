package replication

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func marker(owner uint64, number uint32) object.Lock {
	return object.Lock{Class: object.LockMarker, Owner: owner, Last: object.LastByte, PID: number}
}

// awaitRecall polls until a marker is recalled.
func (l *locker) awaitRecall(number uint32) {
	l.t.Helper()
	eventually(l.t, "a recall", func() error {
		got, err := l.n.LockRecalls(l.t.Context(), l.session, time.Second)
		if err == nil && !slices.Contains(got, number) {
			err = fmt.Errorf("markers %v are recalled", got)
		}
		return err
	})
}

func TestRecallsOfCachedLocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var nodes []*Node
		for i := range 3 {
			cfg := memberConfig(t, fmt.Sprintf("n%d", i+1))
			cfg.Partitions, cfg.LeasePeriod = 1, time.Hour
			if i > 0 {
				cfg.Join = []string{nodes[0].cfg.Peer}
			}
			nodes = append(nodes, openMember(t, cfg))
		}
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		must(t, err)
		settled(t, nodes[0])
		for _, n := range nodes {
			must(t, n.coord.Require(t.Context(), formats.Delegations))
		}
		f, k := newFile(t, nodes[0], boxRoot(t, nodes[0]), "f", "x").ID, exclusive(1, 0, 9)
		holder, other := newLocker(t, nodes[1]), newLocker(t, nodes[2])

		t.Log("a marker that is taken later than a waiter joins is recalled too")
		holder.lock(f, k)
		done := other.waits(f, k)
		queued(t, nodes, f, 1)
		holder.lock(f, marker(1, 7))
		holder.awaitRecall(7)
		holder.unlock(f, k)
		holder.unlock(f, marker(1, 7))
		must(t, decided(t, "the recalled lock", done))
		other.unlock(f, k)

		t.Log("the locks of a session that does not poll stay in force")
		holder.lock(f, marker(1, 8))
		holder.lock(f, k)
		if a, err := other.n.Lock(other.next(), f, k, 0); err != nil || a.Granted {
			t.Fatalf("got %+v, %v, want a conflict", a, err)
		}
		t.Log("and it still gets recalls when it is back")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() {
			for wait.Sleep(ctx, 10*time.Millisecond) == nil {
				_, _ = other.n.TestLock(ctx, f, k) // awaitRecall checks the effect
			}
		}()
		holder.awaitRecall(8)
		stop()

		must(t, holder.n.CloseLease(t.Context(), holder.session))
		_, err = holder.n.LockRecalls(t.Context(), holder.session, 0)
		assert.Kind(t, err, object.KindSessionEnded)
		must(t, decided(t, "the lock of an ended session", other.waits(f, k)))
	})
}

func TestMarkersNeedProtocol10(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, err := speaking(t, memberConfig(t, "n1"), transport.MinVersion, formats.Delegations.Protocol()-1)
		must(t, err)
		_, err = n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		f, l := newFile(t, n, boxRoot(t, n), "f", "x").ID, newLocker(t, n)
		_, err = n.Lock(l.next(), f, marker(1, 1), 0)
		assert.Kind(t, err, object.KindNotSupported)
		assert.Kind(t, n.Unlock(l.next(), f, marker(1, 1)), object.KindNotSupported)
	})
}
