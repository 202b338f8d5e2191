package replication

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lock takes a file lock for the session of ctx's token, waiting up to wait for it.
func (n *Node) Lock(ctx context.Context, ino object.InodeID, l object.Lock, wait time.Duration) (LockAnswer, error) {
	return n.locks.Lock(ctx, mutationOf(ctx), ino, l, wait)
}

// CancelLock ends the wait of the Lock with ctx's token, and reports whether it was granted.
func (n *Node) CancelLock(ctx context.Context, ino object.InodeID) (granted bool, err error) {
	return n.locks.CancelLock(ctx, mutationOf(ctx), ino)
}

// Unlock releases a range of a file lock.
func (n *Node) Unlock(ctx context.Context, ino object.InodeID, l object.Lock) error {
	return n.locks.Unlock(ctx, mutationOf(ctx), ino, l)
}

// TestLock returns a lock that conflicts with l, or nil.
func (n *Node) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (conflict *object.Lock, err error) {
	return n.locks.TestLock(ctx, ino, l)
}

// LockRecalls returns the numbers of a session's markers that are recalled, waiting up to wait, and
// at most a second, for one.
func (n *Node) LockRecalls(ctx context.Context, s object.ClientID, wait time.Duration) ([]uint32, error) {
	return n.locks.AwaitRecalls(ctx, s, wait)
}

// OpenLease registers a session for locking, and returns the period of its client lease.
func (n *Node) OpenLease(ctx context.Context, s object.ClientID) (time.Duration, error) {
	return n.locks.OpenLease(ctx, s, fair.Owner(ctx))
}

// RenewLease renews a session's client lease.
func (n *Node) RenewLease(ctx context.Context, s object.ClientID) (time.Duration, error) {
	return n.locks.RenewLease(ctx, s)
}

// FenceSession returns once every partition refuses a session's tokens up to an unused sequence number.
// It may use the next 2^20 numbers itself.
func (n *Node) FenceSession(ctx context.Context, s object.ClientID, through uint64) error {
	return n.locks.FenceSession(ctx, s, through)
}

// CloseLease ends a session, and so its locks.
func (n *Node) CloseLease(ctx context.Context, s object.ClientID) error {
	return n.locks.CloseLease(ctx, s)
}

// Hold takes or renews a session's references to open files. They outlast its silence by a day.
func (n *Node) Hold(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	err := n.openFiles.Acquire(ctx, session, inos)
	if object.IsKind(err, object.KindStale) && n.onlyShown(ctx, inos) {
		return nil
	}
	return err
}

// Release drops references that Hold took.
func (n *Node) Release(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	return n.openFiles.Release(ctx, session, inos)
}
