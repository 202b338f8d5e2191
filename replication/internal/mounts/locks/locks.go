// Package locks grants file locks and runs the client leases that they depend on.
//
// A lock is granted where its entry is applied, in the partition of the inode. This package
// proposes that entry, queues waiters at the partition's leader, detects deadlocks, and ends the
// silent sessions whose locks are wanted. DESIGN.md describes the protocol.
package locks

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// MaxWait is the longest that one Lock call waits. To wait longer, call it again.
	MaxWait = 10 * time.Second
	// callMargin is how much longer than its wait a call to another node may take.
	callMargin = 3 * time.Second
	// leaderPoll is how often a remote wait checks whether the leader has changed.
	leaderPoll = 250 * time.Millisecond
	// maxRemoteWaits bounds the waits that have their own call to another node.
	maxRemoteWaits = 128
)

// Deps is everything that a Manager uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Log        *slog.Logger

	LeasePeriod time.Duration
}

// Manager serves a node's lock and lease requests. It is safe for concurrent use.
type Manager struct {
	Deps
	// registered caches when this node last saw each session's lease active, by Cluster.Uptime.
	registered cache.LRU[object.ClientID, time.Duration]
	// uncontested has the Cluster.Uptime before which contesting a session is pointless.
	uncontested cache.LRU[object.ClientID, time.Duration]
	renewals    renewals
	roundDue    wait.Signal // a session is to be ended
	queues      *queueTable
	counts      lockCounts
	// RemoteWaits is a semaphore for waits at other nodes. Waiters beyond it are batched.
	RemoteWaits chan struct{}
	batches     *batcher
	recalls     *recalls
}

// New returns a manager with no waiters.
func New(d Deps) *Manager {
	mgr := &Manager{Deps: d, RemoteWaits: make(chan struct{}, maxRemoteWaits), recalls: newRecalls(d.Log)}
	mgr.registered = cache.NewLRU[object.ClientID, time.Duration](maxRegistered)
	mgr.uncontested, mgr.roundDue = cache.NewLRU[object.ClientID, time.Duration](maxRegistered), wait.NewSignal()
	mgr.renewals.period, mgr.renewals.bound = d.LeasePeriod, absence.Bound{PerUser: maxLapsedPerUser, Total: maxLapsed}
	mgr.queues, mgr.batches = newQueueTable(mgr), newBatcher(mgr)
	return mgr
}

// HandleCalls registers the handlers for calls from other nodes.
func (mgr *Manager) HandleCalls() {
	mgr.Cluster.Net.HandleCall(member.MethodLease, mgr.serveLease)
	mgr.Cluster.Net.HandleCall(member.MethodContest, mgr.serveContest)
	mgr.Cluster.Net.HandleCall(member.MethodLockWait, mgr.ServeLockWait)
	mgr.Cluster.Net.HandleCall(member.MethodLockQueues, mgr.serveLockQueues)
	mgr.Cluster.Net.HandleCall(member.MethodLockBatch, mgr.serveBatch)
	mgr.Cluster.Net.HandleCall(member.MethodLockRecall, mgr.serveRecall)
}

// OnUnlock wakes the waiters of inodes on which locks were released. It never blocks.
func (mgr *Manager) OnUnlock(inos []object.InodeID) { mgr.queues.wakeInodes(inos) }

// OnLeaderChange wakes the waiters in a partition that this node may no longer lead.
func (mgr *Manager) OnLeaderChange(id object.PartitionID) { mgr.queues.wakePartition(id) }

// Answer is the outcome of a lock request. If it was not granted, Conflict is a lock that blocks
// it, or did a moment ago.
type Answer struct {
	Granted  bool         `cbor:"1,keyasint,omitempty"`
	Conflict *object.Lock `cbor:"2,keyasint,omitempty"`
}

// Lock takes a lock for the session of mut's token, replacing what its owner holds in that range.
// l.Session is ignored. If wait is 0, the token's outcome is final. Otherwise Lock waits that long,
// up to MaxWait; if the lock is not granted, call Lock with the same token, or CancelLock.
//
// Errors: KindPrecondition (no lease; see OpenLease), KindSessionEnded (all the session's locks are
// lost), KindDeadlock, KindCanceled (by CancelLock), KindNoLocks (too many, or another session
// has the database), KindStale and KindInvalid. Retry after KindTimeout or KindUnavailable.
func (mgr *Manager) Lock(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, l object.Lock, wait time.Duration,
) (Answer, error) {
	t, err := lockToken(mut)
	if err != nil {
		return Answer{}, err
	}
	l.Session = t.Session
	if err := l.Check(); err != nil {
		return Answer{}, err
	}
	if err := mgr.checkClass(ctx, &l); err != nil {
		return Answer{}, err
	}
	if err := mgr.requireLease(ctx, t.Session); err != nil {
		return Answer{}, err
	}
	a, err := mgr.takeLock(ctx, &lockRequest{Inode: ino, Lock: l, Token: *t}, min(wait, MaxWait))
	if isAboutDatabase(&l, a.Conflict) {
		return Answer{}, namespace.ErrDatabaseInUse
	}
	if a.Granted && l.Class != object.LockMarker && l.Class != object.LockDatabase {
		mgr.counts.granted.Add(1)
	}
	return a, err
}

func (mgr *Manager) takeLock(ctx context.Context, req *lockRequest, wait time.Duration) (Answer, error) {
	if wait > 0 {
		return mgr.awaitLock(ctx, req, wait)
	}
	list, err := mgr.locksOf(ctx, req.Inode)
	if err == nil {
		list, err = mgr.displaceLapsed(ctx, req.Inode, list, &req.Lock)
	}
	// Two owners that cache must not wait for each other's recall. On a conflict, such an owner
	// returns its cache and asks again.
	if err == nil && markerOf(list, &req.Lock) == nil {
		err = awaitAll(ctx, mgr.startRecalls(req.Inode, list, &req.Lock))
	}
	if err != nil {
		return Answer{}, err
	}
	r, err := mgr.Coord.Propose(ctx, req.Inode.Partition(),
		&namespace.Command{Token: &req.Token, Lock: &namespace.Lock{Inode: req.Inode, Lock: req.Lock}})
	if err != nil {
		return Answer{}, err
	}
	return answerOf(r), r.Err()
}

// CancelLock ends the lock request with mut's token, and reports whether it had been granted. If
// not, it never will be. KindSessionEnded means that the lock is lost or was never granted.
func (mgr *Manager) CancelLock(ctx context.Context, mut txn.Mutation, ino object.InodeID) (granted bool, err error) {
	t, err := lockToken(mut)
	if err != nil {
		return false, err
	}
	r, err := mgr.Coord.Propose(ctx, ino.Partition(),
		&namespace.Command{Token: t, CancelLock: &namespace.CancelLock{Kind: object.KindCanceled}})
	switch {
	case err != nil:
		return false, err
	case r.Failed && r.Kind == object.KindSessionEnded:
		return false, r.Err()
	}
	return answerOf(r).Granted, nil
}

// Unlock releases what l's owner holds in l's range, for the session of mut's token. Errors:
// KindNoLocks (it would split a lock on an inode that has MaxLocks), KindSessionEnded and
// KindInvalid.
func (mgr *Manager) Unlock(ctx context.Context, mut txn.Mutation, ino object.InodeID, l object.Lock) error {
	t, err := lockToken(mut)
	if err != nil {
		return err
	}
	if err := mgr.checkClass(ctx, &l); err != nil {
		return err
	}
	l.Session = t.Session
	r, err := mgr.Coord.Propose(ctx, ino.Partition(), &namespace.Command{Token: t, Unlock: &namespace.Unlock{Inode: ino, Lock: l}})
	if err != nil {
		return err
	}
	return r.Err()
}

// TestLock returns a lock that conflicts with l, or nil. KindStale means that the inode was
// deleted.
func (mgr *Manager) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (conflict *object.Lock, err error) {
	if err := l.Check(); err != nil {
		return nil, err
	}
	var list []object.Lock
	read := func(v *namespace.View) (err error) {
		if _, err = v.Inode(ino); err == nil {
			list, err = v.Locks(ino)
		}
		return err
	}
	if err := mgr.Coord.InView(ctx, ino.Partition(), read); err != nil {
		return nil, err
	}
	if list, err = mgr.displaceLapsed(ctx, ino, list, &l); err != nil {
		return nil, err
	}
	if ends := mgr.startRecalls(ino, list, &l); len(ends) > 0 {
		if err = awaitAll(ctx, ends); err == nil {
			err = mgr.Coord.InView(ctx, ino.Partition(), read)
		}
	}
	if err != nil {
		return nil, err
	}
	return conflictOf(list, &l), nil
}

// lockToken returns mut's token, which every lock operation requires.
func lockToken(mut txn.Mutation) (*namespace.Token, error) {
	t := mut.LogToken()
	if t == nil {
		return nil, object.Errorf(object.KindInvalid, "a lock belongs to a session: send a token (session ID and sequence number)")
	}
	return t, nil
}

func answerOf(r *namespace.Result) Answer {
	return Answer{Granted: !r.Failed && r.Conflict == nil, Conflict: r.Conflict}
}

// Status reports a node's file locks. The counters run from the node's start.
type Status struct {
	Sessions  int   // sessions whose lease is being renewed, according to the local replica
	Waiting   int   // waiters in the partitions that this node leads
	Granted   int64 // locks granted through this node
	Deadlocks int64 // waits that it canceled to break a deadlock
	Expired   int64 // sessions that it ended because they were not renewed
}

// lockCounts holds the counters of Status.
type lockCounts struct{ granted, deadlocks, expired atomic.Int64 }

// Status returns the node's lock statistics.
func (mgr *Manager) Status() Status {
	c := &mgr.counts
	s := Status{Waiting: mgr.queues.length(), Granted: c.granted.Load(), Deadlocks: c.deadlocks.Load(), Expired: c.expired.Load()}
	if r := mgr.Coord.Partitions()[object.Control].Local(); r != nil {
		if by, err := leasesOf(r); err == nil { // fails during a snapshot restore
			s.Sessions = len(slices.DeleteFunc(by[namespace.LeaseActive], func(l namespace.Lease) bool { return l.Lapsed != 0 }))
		}
	}
	return s
}
