package mounts_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/reclaim"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/locks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// queued waits until so many wait for locks on an inode at its leader.
func queued(t testing.TB, nodes []*Node, ino object.InodeID, want int) {
	t.Helper()
	Eventually(t, fmt.Sprintf("%d who wait", want), func() error {
		got := 0
		for _, n := range nodes {
			if !n.Parts.Closing.Load() {
				got += locks.Waiters(n.Parts.Locks, ino)
			}
		}
		if got != want {
			return fmt.Errorf("there are %d", got)
		}
		return nil
	})
}

func decided(t testing.TB, what string, c <-chan error) error {
	t.Helper()
	select {
	case err := <-c:
		return err
	case <-time.After(2 * time.Minute):
		t.Fatalf("gave up waiting for %s", what)
		return nil
	}
}

// firstDecided waits for the end of one of several waits, and returns its index and result.
func firstDecided(t testing.TB, what string, waits []<-chan error) (i int, err error) {
	t.Helper()
	WaitFor(t, what, func() bool {
		i = slices.IndexFunc(waits, func(c <-chan error) bool { return len(c) > 0 })
		return i >= 0
	})
	return i, <-waits[i]
}

func undecided(t testing.TB, c <-chan error) {
	t.Helper()
	select {
	case err := <-c:
		t.Fatalf("it is decided: %v", err)
	default:
	}
}

// TestLocks: who has a lock keeps others out until it is given up; a repeated request
// says what the first did; who is not registered locks nothing.
func TestLocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		ino := NewFile(t, n, Mkdirs(t, n), "f", "x").ID
		a, b := NewLocker(t, n), NewLocker(t, n)
		mine, theirs := ExclusiveLock(1, 0, 9), ExclusiveLock(1, 5, object.LastByte)
		first := a.Next()
		for range 2 { // the second is a retry
			if got, err := n.Lock(first, ino, mine, 0); err != nil || !got.Granted {
				t.Fatal(got, err)
			}
		}
		late := b.Next()
		got, err := n.Lock(late, ino, theirs, 0)
		if err != nil || got.Granted || got.Conflict == nil || got.Conflict.Session != a.Session {
			t.Fatalf("%+v, %v", got, err)
		}
		if c, err := n.TestLock(t.Context(), ino, theirs); err != nil || c == nil || c.Session != a.Session || c.Last != 9 {
			t.Fatal(c, err)
		}
		a.Unlock(ino, mine)
		if c, err := n.TestLock(t.Context(), ino, theirs); err != nil || c != nil {
			t.Fatal(c, err)
		}
		if got, err := n.Lock(late, ino, theirs, 0); err != nil || got.Granted {
			t.Fatalf("what was refused is granted to a late attempt: %+v, %v", got, err)
		}
		if got, err := n.Lock(first, ino, mine, 0); err != nil || !got.Granted {
			t.Fatal(got, err)
		}
		b.Lock(ino, theirs) // so the late attempt of a took nothing

		unregistered := &Locker{T: t, Node: n, Session: types.RandomID()}
		_, err = n.Lock(unregistered.Next(), ino, mine, 0)
		assert.Kind(t, err, object.KindPrecondition)
		_, err = n.RenewLease(t.Context(), unregistered.Session)
		assert.Kind(t, err, object.KindPrecondition)
		_, err = n.Lock(t.Context(), ino, mine, 0)
		assert.Kind(t, err, object.KindInvalid)
		_, err = n.Lock(a.Next(), ino, ExclusiveLock(1, 5, 4), 0)
		assert.Kind(t, err, object.KindInvalid)
		_, err = n.Lock(a.Next(), object.NewInodeID(ino.Partition(), 1<<30, 0), mine, time.Minute)
		assert.Kind(t, err, object.KindStale)
	})
}

// TestLockWaits: those who wait get it in the order in which they came, as soon as it is
// given up; who waits no longer gets nothing.
func TestLockWaits(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		ino := NewFile(t, n, Mkdirs(t, n), "f", "x").ID
		k := ExclusiveLock(1, 0, 9)
		holder := NewLocker(t, n)
		holder.Lock(ino, k)
		var all []*Locker
		var done []<-chan error
		for i := range 3 {
			l := NewLocker(t, n)
			all, done = append(all, l), append(done, l.Waits(ino, k))
			queued(t, []*Node{n}, ino, i+1)
		}
		// One whose poll ends before it is its turn asks again, and keeps its place.
		short := NewLocker(t, n)
		ctx := short.Next()
		if a, err := n.Lock(ctx, ino, k, time.Millisecond); err != nil || a.Granted || a.Conflict == nil {
			t.Fatal(a, err)
		}
		// One that is canceled, while it waits and afterwards, is never granted.
		gone := NewLocker(t, n)
		quit := gone.Next()
		if a, err := n.Lock(quit, ino, k, time.Millisecond); err != nil || a.Granted {
			t.Fatal(a, err)
		}
		for range 2 {
			if granted, err := n.CancelLock(quit, ino); err != nil || granted {
				t.Fatal(granted, err)
			}
		}
		_, err := n.Lock(quit, ino, k, time.Minute)
		assert.Kind(t, err, object.KindCanceled)
		for i, l := range append([]*Locker{holder}, all...) {
			for _, c := range done[i:] {
				undecided(t, c)
			}
			l.Unlock(ino, k)
			if i < len(done) {
				if err := decided(t, "a lock that was given up", done[i]); err != nil {
					t.Fatal(i, err)
				}
			}
		}
		if err := short.Wait(ctx, n, ino, k); err != nil {
			t.Fatal(err)
		}
		if granted, err := n.CancelLock(ctx, ino); err != nil || !granted {
			t.Fatalf("it was granted before it was canceled: %v, %v", granted, err)
		}
		// Who may read together is let in together.
		reads := object.Lock{Class: object.LockPOSIX, Owner: 7, First: 3, Last: 3}
		x, y := all[0].Waits(ino, reads), all[1].Waits(ino, reads)
		queued(t, []*Node{n}, ino, 2)
		short.Unlock(ino, k)
		for _, c := range []<-chan error{x, y} {
			if err := decided(t, "read locks", c); err != nil {
				t.Fatal(err)
			}
		}
		WaitFor(t, "the queue to be forgotten", func() bool {
			return !locks.HasQueues(n.Parts.Locks)
		})
	})
}

// TestLockWaitNamesWhatIsInTheWay: also where the wait was over before its place was looked at.
func TestLockWaitNamesWhatIsInTheWay(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		ino := NewFile(t, n, Mkdirs(t, n), "f", "x").ID
		k := ExclusiveLock(1, 0, 9)
		holder, l := NewLocker(t, n), NewLocker(t, n)
		holder.Lock(ino, k)
		locks.StallQueue(n.Parts.Locks, ino)
		a, err := n.Lock(l.Next(), ino, k, 100*time.Millisecond)
		if err != nil || a.Granted || a.Conflict == nil || a.Conflict.Session != holder.Session {
			t.Fatalf("%+v, %v", a, err)
		}
	})
}

// deadlocked has three clients wait in a circle, the last one begun closing it, and wants
// that one to be refused and the others to get what they wait for. It returns an error if
// the waits end otherwise, as they may under a new leader, which does not know who came last.
func deadlocked(t *testing.T, nodes []*Node, inos []object.InodeID, ls []*Locker) (wrong error) {
	t.Helper()
	k := ExclusiveLock(1, 0, 9)
	for i, l := range ls {
		l.Lock(inos[i], k)
	}
	var done []<-chan error
	for i, l := range ls {
		done = append(done, l.Waits(inos[(i+1)%len(inos)], k))
		if i < len(ls)-1 {
			queued(t, nodes, inos[(i+1)%len(inos)], 1)
		}
	}
	last := len(ls) - 1
	for want := last; want >= 0; want-- { // each waits for the one behind it
		i, err := firstDecided(t, "a wait in the circle", done)
		if err != nil {
			assert.Kind(t, err, object.KindDeadlock)
		}
		others := slices.ContainsFunc(done, func(c <-chan error) bool { return len(c) > 0 })
		if i != want || (err != nil) != (i == last) || others {
			wrong = errors.Join(wrong, fmt.Errorf("wait %d ended with %v when it was the turn of %d; others too: %v", i, err, want, others))
		}
		ls[i].Unlock(inos[i], k)
	}
	for i, l := range ls {
		l.Unlock(inos[(i+1)%len(inos)], k)
	}
	return wrong
}

func TestDeadlockIsBroken(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		x, y := DirsApart(t, n)
		inos := []object.InodeID{NewFile(t, n, x, "f", "x").ID, NewFile(t, n, y, "f", "x").ID, NewFile(t, n, y, "g", "x").ID}
		var ls []*Locker
		for range inos {
			ls = append(ls, NewLocker(t, n))
		}
		Must(t, deadlocked(t, []*Node{n}, inos, ls))

		// Two who read and both want to write; and a third who waits for them is none of it.
		read := object.Lock{Class: object.LockPOSIX, Owner: 1, First: 0, Last: 9}
		ls[0].Lock(inos[0], read)
		ls[1].Lock(inos[0], read)
		outside := ls[2].Waits(inos[0], ExclusiveLock(1, 3, 3))
		queued(t, []*Node{n}, inos[0], 1)
		first := ls[0].Waits(inos[0], ExclusiveLock(1, 0, 9))
		queued(t, []*Node{n}, inos[0], 2)
		second := ls[1].Waits(inos[0], ExclusiveLock(1, 0, 9))
		assert.Kind(t, decided(t, "the second who wants to write", second), object.KindDeadlock)
		undecided(t, first)
		ls[1].Unlock(inos[0], read)
		if err := decided(t, "the first who wants to write", first); err != nil {
			t.Fatal(err)
		}
		undecided(t, outside)
		ls[0].Unlock(inos[0], read)
		if err := decided(t, "who waited for both", outside); err != nil {
			t.Fatal(err)
		}
	})
}

// fenced are the partitions that refuse a session, and whether its locks on some inodes are gone.
func fenced(t testing.TB, n *Node, s object.UploadID, inos ...object.InodeID) (count, dropped int) {
	t.Helper()
	for id := range n.Parts.Coord.PartitionIDs(object.Control) {
		if err := n.Parts.Coord.InView(t.Context(), id, func(v *namespace.View) error {
			ended, err := v.SessionEnded(s)
			if ended {
				count++
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	for _, ino := range inos {
		if err := n.Parts.Coord.InView(t.Context(), ino.Partition(), func(v *namespace.View) error {
			list, err := v.Locks(ino)
			if !slices.ContainsFunc(list, func(l object.Lock) bool { return l.Session == s }) {
				dropped++
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	return count, dropped
}

func leaseGone(t testing.TB, n *Node, s object.UploadID) {
	t.Helper()
	Eventually(t, "the session to be over", func() error {
		return n.Parts.Coord.InView(t.Context(), object.Control, func(v *namespace.View) error {
			if state, err := v.Lease(s); err != nil || state != 0 {
				return fmt.Errorf("it is in state %d: %w", state, err)
			}
			return nil
		})
	})
}

// ended wants a session to do nothing any more, in any partition.
func ended(t testing.TB, l *Locker, ino object.InodeID, dirs ...object.InodeID) {
	t.Helper()
	_, err := l.Node.RenewLease(t.Context(), l.Session)
	assert.Kind(t, err, object.KindSessionEnded)
	_, err = l.Node.OpenLease(t.Context(), l.Session)
	assert.Kind(t, err, object.KindSessionEnded)
	_, err = l.Node.Lock(l.Next(), ino, ExclusiveLock(8, 50, 60), 0)
	assert.Kind(t, err, object.KindSessionEnded)
	_, _, err = l.Node.Write(l.Next(), ino, 0, strings.NewReader("late"), replication.WriteOptions{Size: 4})
	assert.Kind(t, err, object.KindSessionEnded)
	for _, dir := range dirs {
		_, _, err = l.Node.Create(l.Next(), dir, "late", replication.NewNode{Type: object.TypeDirectory}, true)
		assert.Kind(t, err, object.KindSessionEnded)
		_, err := l.Node.CreateWith(l.Next(), dir, "late", replication.NewNode{}, strings.NewReader("late"), replication.WriteOptions{Size: 4})
		assert.Kind(t, err, object.KindSessionEnded)
	}
}

// TestLostSession: one who is not heard of for a lease loses its locks, and nobody has them
// before all partitions refuse it; others are not touched.
func TestLostSession(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		x, y := DirsApart(t, n)
		f, g := NewFile(t, n, x, "f", "x").ID, NewFile(t, n, y, "g", "x").ID
		lost, next := NewLocker(t, n), NewLocker(t, n)
		k := ExclusiveLock(1, 0, 9)
		lost.Lock(f, k)
		lost.Lock(g, k)
		next.Lock(g, ExclusiveLock(1, 20, 29))
		waits := next.Waits(f, k)
		queued(t, []*Node{n}, f, 1)
		undecided(t, waits)
		lost.FallSilent()
		if err := decided(t, "the lock of who was lost", waits); err != nil {
			t.Fatal(err)
		}
		if count, _ := fenced(t, n, lost.Session); count != len(n.Parts.Coord.Partitions()) {
			t.Fatalf("a lock was given on while %d of %d partitions refused its owner", count, len(n.Parts.Coord.Partitions()))
		}
		leaseGone(t, n, lost.Session)
		ended(t, lost, f, x, y)
		if _, err := n.RenewLease(t.Context(), next.Session); err != nil {
			t.Fatal(err)
		}
		if FileContent(t, n, f) != "x" {
			t.Fatal("who was lost wrote")
		}
		next.Unlock(f, k)
		if err := n.CloseLease(t.Context(), next.Session); err != nil {
			t.Fatal(err)
		}
		leaseGone(t, n, next.Session)
		if _, dropped := fenced(t, n, next.Session, f, g); dropped != 2 {
			t.Fatal("a closed session has locks")
		}
		ended(t, next, f, x, y)
	})
}

// TestCancelAfterTheEnd: who cancels a request that was granted, and whose session was
// ended since, is not told that it has the lock: another one does.
func TestCancelAfterTheEnd(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		f := NewFile(t, n, Mkdirs(t, n), "f", "x").ID
		l, other := NewLocker(t, n), NewLocker(t, n)
		k, ctx := ExclusiveLock(1, 0, 9), l.Next()
		if a, err := n.Lock(ctx, f, k, time.Minute); err != nil || !a.Granted {
			t.Fatal(a, err)
		}
		if err := n.CloseLease(t.Context(), l.Session); err != nil {
			t.Fatal(err)
		}
		leaseGone(t, n, l.Session)
		other.Lock(f, k)
		granted, err := n.CancelLock(ctx, f)
		if granted {
			t.Fatal("two own the lock")
		}
		assert.Kind(t, err, object.KindSessionEnded)
	})
}

// TestKnownSessionsAge: a node that remembers a session asks again before the marks of its
// end are gone; a lock for it would be nobody's to end.
func TestKnownSessionsAge(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		host := sim.Net(t).NewHost()
		n := LockNode(t, func(cfg *Config) { cfg.Env = host.Env() })
		f := NewFile(t, n, Mkdirs(t, n), "f", "x").ID
		l, k := NewLocker(t, n), ExclusiveLock(1, 0, 9)
		l.Lock(f, k)
		if err := n.CloseLease(t.Context(), l.Session); err != nil {
			t.Fatal(err)
		}
		leaseGone(t, n, l.Session)
		_, err := n.Lock(l.Next(), f, k, 0)
		assert.Kind(t, err, object.KindSessionEnded)
		if err := n.Parts.GC.EndIdleSessions(time.Now().Add(time.Hour)); err != nil { // a day later
			t.Fatal(err)
		}
		host.SetClockRate(float64(reclaim.SessionIdle / time.Millisecond)) // as if it slept for that day
		time.Sleep(time.Millisecond)
		host.SetClockRate(1)
		a, err := n.Lock(l.Next(), f, k, 0)
		if a.Granted {
			t.Fatal("a session without a lease has a lock")
		}
		assert.Kind(t, err, object.KindPrecondition)
	})
}

// TestCrashWhileASessionEnds: whoever ends a session vanishes after each of its entries in
// turn. Until all partitions refuse the session none of its locks is free; then somebody
// goes on.
func TestCrashWhileASessionEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		x, y := DirsApart(t, n)
		f, g := NewFile(t, n, x, "f", "x").ID, NewFile(t, n, y, "g", "x").ID
		k := ExclusiveLock(1, 0, 9)
		errVanished := object.Errorf(object.KindUnavailable, "vanished")
		full := 0
		for crash, over := 1, false; !over; crash++ {
			l := NewLocker(t, n)
			l.Lock(f, k)
			l.Lock(g, k)
			var left atomic.Int64 // entries of other work of the node count, too: a round may end without a crash
			left.Store(int64(crash))
			step := func(object.PartitionID) error {
				if left.Add(-1) < 0 {
					return errVanished
				}
				return nil
			}
			n.Parts.Coord.Hooks.BeforePropose.Store(&step)
			if err := n.CloseLease(t.Context(), l.Session); err != nil {
				t.Fatal(err)
			}
			gone := func() (gone bool) {
				if err := n.Parts.Coord.InView(t.Context(), object.Control, func(v *namespace.View) error {
					state, err := v.Lease(l.Session)
					gone = state == 0
					return err
				}); err != nil {
					t.Fatal(err)
				}
				return gone
			}
			WaitFor(t, "the crash, or the end", func() bool { return left.Load() < 0 || gone() })
			count, dropped := fenced(t, n, l.Session, f, g)
			if dropped > 0 && count != len(n.Parts.Coord.Partitions()) {
				t.Fatalf("crash %d: %d of 2 locks are free while %d of %d partitions refuse their owner", crash, dropped, count, len(n.Parts.Coord.Partitions()))
			}
			if count == len(n.Parts.Coord.Partitions()) {
				full++
			}
			over = left.Load() >= 0
			n.Parts.Coord.Hooks.BeforePropose.Store(nil)
			leaseGone(t, n, l.Session)
			if count, dropped := fenced(t, n, l.Session, f, g); count != len(n.Parts.Coord.Partitions()) || dropped != 2 {
				t.Fatalf("crash %d: %d partitions refuse the session, %d of its locks are free", crash, count, dropped)
			}
			ended(t, l, f, x, y)
			if crash > 50 {
				t.Fatal("it never ends")
			}
		}
		if full < 3 {
			t.Fatalf("only %d crashes came after the fence", full)
		}
	})
}
