package locks

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DESIGN.md, "Databases with shared memory", describes the protocol.

// checkClass refuses a database lock until the upgrade is finished. It does so as a node of 0.5.0 does, which
// does not know the class, and mounts then go on without.
func (mgr *Manager) checkClass(ctx context.Context, l *object.Lock) error {
	if l.Class != object.LockDatabase {
		return nil
	}
	err := mgr.Coord.Require(ctx, formats.Rules25)
	if object.IsKind(err, object.KindVersion) {
		return object.Errorf(object.KindInvalid, "%s", err)
	}
	return err
}

// isAboutDatabase reports whether a request has met a conflict that it must not wait for.
func isAboutDatabase(l, conflict *object.Lock) bool {
	return conflict != nil && (l.Class == object.LockDatabase || conflict.Class == object.LockDatabase)
}

// refuseWaiter ends a request that would wait for another mount's database. It returns false if that mount's
// session had lapsed, so that the request can be repeated.
func (mgr *Manager) refuseWaiter(ctx context.Context, req *lockRequest) (_ Answer, decided bool, _ error) {
	list, err := mgr.locksOf(ctx, req.Inode)
	if err == nil {
		list, err = mgr.displaceLapsed(ctx, req.Inode, list, &req.Lock)
	}
	if err != nil || namespace.Excluder(list, &req.Lock) == nil {
		return Answer{}, err != nil, err
	}
	r, err := mgr.Coord.Propose(ctx, req.Inode.Partition(),
		&namespace.Command{Token: &req.Token, CancelLock: &namespace.CancelLock{Kind: object.KindNoLocks}})
	if err != nil {
		return Answer{}, true, err
	}
	return answerOf(r), true, r.Err()
}

// conflictOf returns the lock in list that a test of l reports, or nil. Programs know no database locks, so
// such a one shows as a write lock of the whole file.
func conflictOf(list []object.Lock, l *object.Lock) *object.Lock {
	if o := namespace.Excluder(list, l); o != nil {
		return &object.Lock{Class: object.LockPOSIX, Session: o.Session, Exclusive: true, Last: object.LastByte}
	}
	return object.LockInTheWay(list, l)
}
