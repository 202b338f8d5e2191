package mounts_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// handOver queues waiters for holder's lock, one after the other, and passes it along. It returns
// an error if they get it in another order.
func handOver(t *testing.T, nodes []*Node, ino object.InodeID, holder *Locker, waiters ...*Locker) error {
	t.Helper()
	k := ExclusiveLock(1, 0, 9)
	holder.Lock(ino, k)
	var waits []<-chan error
	for i, w := range waiters {
		waits = append(waits, w.Waits(ino, k))
		queued(t, nodes, ino, i+1)
	}
	var order []int
	for range waiters {
		for _, c := range waits {
			undecided(t, c)
		}
		holder.Unlock(ino, k)
		i, err := firstDecided(t, "a lock that was given up at another node", waits)
		Must(t, err)
		holder, order = waiters[i], append(order, i)
	}
	holder.Unlock(ino, k)
	if !slices.IsSorted(order) {
		return fmt.Errorf("the waiters got the lock in the order %v", order)
	}
	return nil
}

// exclusion has clients at all nodes take turns at one lock, some of them reading, while
// the leadership of its partition is moved about: never are two in who exclude each other,
// each gets its turn, and what is answered is so.
func exclusion(t *testing.T, nodes []*Node, ino object.InodeID, rounds int) {
	stop, moved := make(chan struct{}), make(chan int, 1)
	go func() {
		for moves := 0; ; {
			select {
			case <-stop:
				moved <- moves
				return
			case <-time.After(sim.Latency):
			}
			to := nodes[moves%len(nodes)].Config.NodeID
			if _, err := nodes[0].TransferLeadership(t.Context(), ino.Partition(), to, time.Minute); err == nil {
				moves++
			}
		}
	}()
	var writers, readers atomic.Int32
	var g errgroup.Group
	for i := range 6 {
		l := NewLocker(t, nodes[i%len(nodes)])
		g.Go(func() error {
			for round := range rounds {
				k := object.Lock{Class: object.LockPOSIX, Owner: 1, Exclusive: (i+round)%3 != 0, First: 100, Last: 200}
				if i == 5 {
					k.Exclusive = round%2 == 0
				}
				if err := l.Wait(l.Next(), l.Node, ino, k); err != nil {
					return err
				}
				if k.Exclusive {
					if w, r := writers.Add(1), readers.Load(); w != 1 || r != 0 {
						return fmt.Errorf("%d write and %d read at once", w, r)
					}
				} else {
					readers.Add(1)
					if w := writers.Load(); w != 0 {
						return fmt.Errorf("one reads while %d write", w)
					}
				}
				runtime.Gosched()
				if k.Exclusive {
					writers.Add(-1)
				} else {
					readers.Add(-1)
				}
				for ctx := l.Next(); ; {
					err := l.Node.Unlock(ctx, ino, k)
					if err == nil {
						break
					}
					if !types.IsTransient(err) {
						return err
					}
				}
			}
			return nil
		})
	}
	err := g.Wait()
	close(stop)
	t.Logf("the leadership was moved %d times", <-moved)
	if err != nil {
		t.Fatal(err)
	}
	if c, err := nodes[0].TestLock(t.Context(), ino, object.Lock{Class: object.LockPOSIX, Exclusive: true, Last: object.LastByte}); err != nil || c != nil {
		t.Fatalf("a lock is left: %+v, %v", c, err)
	}
}

// TestLocksOfThreeNodes: locks go from node to node, circles over several leaders are
// broken, and who waits gets its turn although the leader goes; the session of one who is
// lost is fenced everywhere before its locks are given on, by whoever leads then.
func TestLocksOfThreeNodes(t *testing.T) { sim.Run(t, locksOfThreeNodes) }

func locksOfThreeNodes(t *testing.T) {
	c := &Trio{T: t, Rng: testrand.New(t)}
	for i := range 3 {
		cfg := MemberConfig(t, fmt.Sprintf("n%d", i+1))
		cfg.Partitions = 3
		if i > 0 {
			cfg.Join = []string{c.Nodes[0].Config.Peer}
		}
		c.Nodes = append(c.Nodes, OpenMember(t, cfg))
	}
	if _, err := c.Nodes[0].CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	AwaitThreeReplicas(t, c.Nodes[0])
	AwaitPlannedLeaders(t, c.Nodes) // a new leader does not keep the order of a queue
	x, y := DirsApart(t, c.Nodes[0])
	f, g := NewFile(t, c.Nodes[0], x, "f", "x").ID, NewFile(t, c.Nodes[0], y, "g", "x").ID
	k := ExclusiveLock(1, 0, 9)

	var ls []*Locker
	for _, n := range c.Nodes {
		ls = append(ls, NewLocker(t, n))
	}
	Must(t, handOver(t, c.Nodes, f, ls[0], ls[1:]...))
	Must(t, deadlocked(t, c.Nodes, []object.InodeID{f, g, NewFile(t, c.Nodes[0], x, "h", "x").ID}, ls))
	exclusion(t, c.Nodes, f, need.Size(4, 100))

	// Who finds no room for a call of his own queues all the same, and in order.
	func() {
		leader := LeaderOf(t, c.Nodes, f.Partition())
		away := c.Nodes[slices.IndexFunc(c.Nodes, func(n *Node) bool { return n != leader })]
		room := away.Parts.Locks.RemoteWaits
		away.Parts.Locks.RemoteWaits = nil // which takes none
		defer func() { away.Parts.Locks.RemoteWaits = room }()
		Must(t, handOver(t, c.Nodes, f, NewLocker(t, leader), NewLocker(t, away), NewLocker(t, away), NewLocker(t, away)))
	}()

	// A leader that stops while it tries a lock answers that this was canceled. That is no
	// CancelLock of the client's, who goes on; and one that is, is told.
	func() {
		leader := LeaderOf(t, c.Nodes, f.Partition())
		others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == leader })
		holder, w := NewLocker(t, others[0]), NewLocker(t, others[1])
		holder.Lock(f, k)
		var stops atomic.Int32
		leader.Parts.Cluster.Net.HandleCall(member.MethodLockWait, func(ctx context.Context, p transport.Peer, ask []byte) ([]byte, error) {
			if stops.Add(1) == 1 {
				return nil, &object.Error{Kind: object.KindCanceled, Err: context.Canceled}
			}
			return leader.Parts.Locks.ServeLockWait(ctx, p, ask)
		})
		defer leader.Parts.Cluster.Net.HandleCall(member.MethodLockWait, leader.Parts.Locks.ServeLockWait)
		done := w.Waits(f, k)
		queued(t, c.Nodes, f, 1)
		undecided(t, done)
		quit := replication.WithToken(t.Context(), replication.Token{Session: w.Session, Seq: w.Seq})
		if granted, err := others[0].CancelLock(quit, f); err != nil || granted {
			t.Fatal(granted, err)
		}
		holder.Unlock(f, k) // the queue is looked at
		assert.Kind(t, decided(t, "a wait that its client canceled", done), object.KindCanceled)
	}()

	// The leader of f goes while two wait; those at the other nodes get their turns.
	gone := LeaderOf(t, c.Nodes, f.Partition())
	left := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == gone })
	holder, w1, w2 := NewLocker(t, left[0]), NewLocker(t, left[0]), NewLocker(t, left[1])
	lost := NewLocker(t, left[1])
	lost.Lock(g, k)
	holder.Lock(f, k)
	one, two := w1.Waits(f, k), w2.Waits(f, k)
	queued(t, c.Nodes, f, 2)
	if err := gone.Close(); err != nil {
		t.Fatal(err)
	}
	LeaderOf(t, left, f.Partition())
	undecided(t, one)
	undecided(t, two)
	holder.Unlock(f, k)
	select { // either is first: the new leader's queue is in the order in which they asked anew
	case err := <-one:
		if err != nil {
			t.Fatal(err)
		}
		undecided(t, two)
		w1.Unlock(f, k)
		if err := decided(t, "the other's turn", two); err != nil {
			t.Fatal(err)
		}
		w2.Unlock(f, k)
	case err := <-two:
		if err != nil {
			t.Fatal(err)
		}
		undecided(t, one)
		w2.Unlock(f, k)
		if err := decided(t, "the other's turn", one); err != nil {
			t.Fatal(err)
		}
		w1.Unlock(f, k)
	case <-time.After(2 * time.Minute):
		t.Fatal("nobody got the lock after its leader went")
	}

	// Renewals go to whoever leads now; who is silent is ended.
	for _, l := range []*Locker{holder, w1, w2, lost} {
		if _, err := l.Node.RenewLease(t.Context(), l.Session); err != nil {
			t.Fatal(err)
		}
	}
	waits := w1.Waits(g, k)
	queued(t, left, g, 1)
	undecided(t, waits)
	lost.FallSilent()
	if err := decided(t, "the lock of who was lost", waits); err != nil {
		t.Fatal(err)
	}
	if count, _ := fenced(t, left[0], lost.Session); count != len(left[0].Parts.Coord.Partitions()) {
		t.Fatalf("a lock was given on while %d of %d partitions refused its owner", count, len(left[0].Parts.Coord.Partitions()))
	}
	leaseGone(t, left[0], lost.Session)
	ended(t, lost, g, x, y)
	if _, err := w1.Node.RenewLease(t.Context(), w1.Session); err != nil {
		t.Fatal(err)
	}
}
