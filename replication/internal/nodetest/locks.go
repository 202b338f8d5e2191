package nodetest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Locker is a client with a session, at a node.
type Locker struct {
	T       testing.TB
	Node    *Node
	Session object.UploadID
	Seq     uint64
	// FallSilent stops the renewals of the lease.
	FallSilent context.CancelFunc
}

// NewLocker is a client that renews its lease, as a mount does.
func NewLocker(t testing.TB, n *Node) *Locker {
	t.Helper()
	l := &Locker{T: t, Node: n, Session: types.RandomID()}
	if lease, err := n.OpenLease(t.Context(), l.Session); err != nil || lease != n.Config.LeasePeriod {
		t.Fatal(lease, err)
	}
	var ctx context.Context
	ctx, l.FallSilent = context.WithCancel(t.Context())
	go func() {
		for wait.Sleep(ctx, n.Config.LeasePeriod/4) == nil && !n.Parts.Closing.Load() {
			_, _ = n.RenewLease(ctx, l.Session) // a session that has ended shows in the test's own calls
		}
	}()
	return l
}

// Next is the context of the client's next mutation.
func (l *Locker) Next() context.Context {
	l.Seq++
	return replication.WithToken(l.T.Context(), replication.Token{Session: l.Session, Seq: l.Seq})
}

// ExclusiveLock returns a POSIX write lock.
func ExclusiveLock(owner uint64, first, last int64) object.Lock {
	return object.Lock{Class: object.LockPOSIX, Owner: owner, Exclusive: true, First: first, Last: last}
}

// Lock takes a lock that must be free.
func (l *Locker) Lock(ino object.InodeID, k object.Lock) {
	l.T.Helper()
	if a, err := l.Node.Lock(l.Next(), ino, k, 0); err != nil || !a.Granted {
		l.T.Fatalf("%+v is not granted: %+v, %v", k, a.Conflict, err)
	}
}

// Unlock releases a lock.
func (l *Locker) Unlock(ino object.InodeID, k object.Lock) {
	l.T.Helper()
	if err := l.Node.Unlock(l.Next(), ino, k); err != nil {
		l.T.Fatal(err)
	}
}

// Wait waits for a lock under one token, as a mount does, until it is decided.
func (l *Locker) Wait(ctx context.Context, n *Node, ino object.InodeID, k object.Lock) error {
	for {
		a, err := n.Lock(ctx, ino, k, replication.MaxLockWait)
		if err != nil && !types.IsTransient(err) || a.Granted {
			return err
		}
	}
}

// Waits begins to wait; the result comes through the channel.
func (l *Locker) Waits(ino object.InodeID, k object.Lock) <-chan error {
	done, ctx := make(chan error, 1), l.Next()
	go func() { done <- l.Wait(ctx, l.Node, ino, k) }()
	return done
}

// AwaitRecall polls until a marker is recalled.
func (l *Locker) AwaitRecall(number uint32) {
	l.T.Helper()
	Eventually(l.T, "a recall", func() error {
		got, err := l.Node.LockRecalls(l.T.Context(), l.Session, time.Second)
		if err == nil && !slices.Contains(got, number) {
			err = fmt.Errorf("markers %v are recalled", got)
		}
		return err
	})
}

// MarkerLock returns the marker of a cached lock.
func MarkerLock(owner uint64, number uint32) object.Lock {
	return object.Lock{Class: object.LockMarker, Owner: owner, Last: object.LastByte, PID: number}
}
