package mounts_test

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// isLapsed reports whether the cluster lists a session as lapsed.
func isLapsed(t *testing.T, n *Node, s object.ClientID) bool {
	list, err := n.Clients(t.Context())
	Must(t, err)
	for _, c := range list.Clients {
		if c.Session == s {
			return c.Lapsed
		}
	}
	t.Fatalf("session %s is gone", s)
	return false
}

func lapse(t *testing.T, l *Locker) {
	t.Helper()
	l.FallSilent()
	WaitFor(t, "the lease to lapse", func() bool { return isLapsed(t, l.Node, l.Session) })
}

func TestLapsedSessionKeepsLocksThatNobodyWants(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		f := NewFile(t, n, Mkdirs(t, n), "f", "x").ID
		sleeper, other := NewLocker(t, n), NewLocker(t, n)
		shared := object.Lock{Class: object.LockPOSIX, Owner: 1, Last: 9}
		sleeper.Lock(f, shared)
		sleeper.FallSilent()
		if a, err := n.Lock(other.Next(), f, ExclusiveLock(1, 0, 0), 0); a.Granted || err != nil {
			t.Fatalf("within the lease: %+v, %v", a, err)
		}
		lapse(t, sleeper)
		other.Lock(f, shared)
		other.Lock(f, ExclusiveLock(1, 10, 19))
		own := ExclusiveLock(2, 0, 0)
		own.Session = sleeper.Session
		_, err := n.TestLock(t.Context(), f, own)
		Must(t, err)
		time.Sleep(10 * n.Config.LeasePeriod)

		_, err = n.RenewLease(t.Context(), sleeper.Session)
		Must(t, err)
		if a, err := n.Lock(other.Next(), f, ExclusiveLock(1, 0, 0), 0); a.Granted || err != nil {
			t.Fatalf("after the return: %+v, %v", a, err)
		}
		WaitFor(t, "the return to be listed", func() bool { return !isLapsed(t, n, sleeper.Session) })
	})
}

// Each kind of request ends all lapsed sessions in its way, at any node, and is answered as if they were gone.
func TestRequestEndsLapsedSessions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		AwaitThreeReplicas(t, nodes[0])
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		dir, k := Mkdirs(t, nodes[0]), ExclusiveLock(1, 0, 9)
		f := NewFile(t, nodes[0], dir, "f", "x").ID
		asks := []func(*Locker){
			func(l *Locker) { l.Lock(f, k) },
			func(l *Locker) { Must(t, decided(t, "the wait", l.Waits(f, k))) },
			func(l *Locker) {
				if c, err := l.Node.TestLock(t.Context(), f, k); c != nil || err != nil {
					t.Fatalf("the test finds %+v, %v", c, err)
				}
			},
		}
		for _, n := range nodes {
			for _, ask := range asks {
				sleepers, asker := []*Locker{NewLocker(t, nodes[0]), NewLocker(t, nodes[1])}, NewLocker(t, n)
				for i, l := range sleepers {
					l.Lock(f, ExclusiveLock(1, int64(i), int64(i)))
					l.FallSilent()
				}
				for _, l := range sleepers {
					lapse(t, l)
				}
				ask(asker)
				for _, l := range sleepers {
					ended(t, l, f, dir)
				}
				asker.Unlock(f, k)
			}
		}
	})
}

func TestLapsedSessionEndsAfterADay(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t, func(cfg *Config) { cfg.LeasePeriod = 50 * time.Millisecond })
		dir := Mkdirs(t, n)
		f, l := NewFile(t, n, dir, "f", "x").ID, NewLocker(t, n)
		l.Lock(f, ExclusiveLock(1, 0, 9))
		l.FallSilent()
		silent := time.Now()
		leaseGone(t, n, l.Session)
		if kept := time.Since(silent); kept < (absence.Leases-1)*n.Config.LeasePeriod {
			t.Errorf("it was kept for %v only", kept)
		}
		ended(t, l, f, dir)
	})
}
