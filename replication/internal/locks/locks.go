// Package locks grants file locks and runs the client leases that they depend on.
//
// A lock is granted where its entry is applied, in the partition of the inode. This package
// proposes that entry, queues waiters at the partition's leader, detects deadlocks, and ends the
// sessions whose lease has run out.
package locks

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Manager uses.
type Deps struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Log        *slog.Logger

	LeasePeriod time.Duration
}

// Manager is safe for concurrent use.
type Manager struct {
	Deps
	// registered is when this node last saw that a session has a lease.
	registered *lru.Cache[object.ClientID, time.Time]
	leases     leases
	waiters    *lockQueues
	counts     lockCounts
	// RemoteWaits is a semaphore for waits at other nodes. waiters beyond it share one call, in crowds.
	RemoteWaits chan struct{}
	crowds      *lockCrowds
}

// New returns a manager with no waiters.
func New(d Deps) *Manager {
	mgr := &Manager{Deps: d, RemoteWaits: make(chan struct{}, maxLockPolls)}
	mgr.registered = types.NewCache[object.ClientID, time.Time](maxKnown)
	mgr.waiters, mgr.crowds = newLockQueues(mgr), newLockCrowds(mgr)
	return mgr
}

// Status is what a node knows of locks on files.
type Status struct {
	Sessions  int   // that may lock, as this node has it
	Waiting   int   // for locks in the partitions that this node leads
	Granted   int64 // by way of this node, since its start, as is what follows
	Deadlocks int64 // waits that it ended because they would have been for ever
	Expired   int64 // sessions that it ended because they were not renewed
}

// Locks of inodes, as a coordinator takes them; fs/DESIGN.md has the protocol,
// lock_queue.go who waits, leases.go the sessions.

const (
	// MaxWait is the longest wait of one Lock; who waits longer asks again.
	MaxWait = 10 * time.Second
	// lockRoom is how much longer than the wait a question to another node may take.
	lockRoom = 3 * time.Second
	// lockLook is how often it is looked whether another node leads by now.
	lockLook = 250 * time.Millisecond
	// maxLockPolls bounds the questions to other nodes that wait, of which a connection
	// has room for a limited number. Who is beyond asks in a crowd.
	maxLockPolls = 128
)

// Answer is what became of a Lock. Conflict, where it was not granted, is one of the
// locks in the way, or was a moment ago.
type Answer struct {
	Granted  bool         `cbor:"1,keyasint,omitempty"`
	Conflict *object.Lock `cbor:"2,keyasint,omitempty"`
}

// Lock takes a lock on an inode for the session of ctx's token, in place of what its owner
// has in its range (l.Session is not looked at). With a wait (up to MaxLockWait) it waits
// that long for others to give up what is in the way; not granted means then: ask again,
// under the same token, or CancelLock. Without, one token has one answer.
//
// Errors: KindPrecondition (the session has no lease: OpenLease), KindSessionEnded (it had
// one, and all its locks are lost), KindDeadlock, KindCanceled (by CancelLock),
// KindNoLocks, KindStale, KindInvalid; KindTimeout and KindUnavailable: ask again.
func (mgr *Manager) Lock(ctx context.Context, mut coord.Mutation, ino object.InodeID, l object.Lock, wait time.Duration) (Answer, error) {
	t, err := lockToken(mut)
	if err != nil {
		return Answer{}, err
	}
	l.Session = t.Session
	if err := l.Check(); err != nil {
		return Answer{}, err
	}
	if err := mgr.knownLease(ctx, t.Session); err != nil {
		return Answer{}, err
	}
	a, err := mgr.takeLock(ctx, &lockAsk{Inode: ino, Lock: l, Token: *t}, min(wait, MaxWait))
	if a.Granted {
		mgr.counts.granted.Add(1)
	}
	return a, err
}

func (mgr *Manager) takeLock(ctx context.Context, ask *lockAsk, wait time.Duration) (Answer, error) {
	if wait > 0 {
		return mgr.awaitLock(ctx, ask, wait)
	}
	r, err := mgr.Coord.Propose(ctx, ask.Inode.Partition(), &namespace.Command{Token: &ask.Token, Lock: &namespace.Lock{Inode: ask.Inode, Lock: ask.Lock}})
	if err != nil {
		return Answer{}, err
	}
	return answerOf(r), r.Err()
}

// lockToken is the token of ctx, without which nothing is locked.
func lockToken(mut coord.Mutation) (*namespace.Token, error) {
	t := mut.LogToken()
	if t == nil {
		return nil, object.Errorf(object.KindInvalid, "a lock is a session's: send its id and a sequence number (a token)")
	}
	return t, nil
}

// lockCounts are those of LockStatus.
type lockCounts struct{ granted, deadlocks, expired atomic.Int64 }

func (mgr *Manager) Status() Status {
	c := &mgr.counts
	s := Status{Waiting: mgr.waiters.length(), Granted: c.granted.Load(), Deadlocks: c.deadlocks.Load(), Expired: c.expired.Load()}
	if r := mgr.Coord.Partitions[object.Control].Local(); r != nil {
		if by, err := leasesOf(r); err == nil { // else its state is being replaced
			s.Sessions = len(by[namespace.LeaseActive])
		}
	}
	return s
}

func answerOf(r *namespace.Result) Answer {
	return Answer{Granted: !r.Failed && r.Conflict == nil, Conflict: r.Conflict}
}

// lockAsk is a question of one who waits to the leader of the inode's partition.
type lockAsk struct {
	Inode object.InodeID  `cbor:"1,keyasint"`
	Lock  object.Lock     `cbor:"2,keyasint"`
	Token namespace.Token `cbor:"3,keyasint"`
	Wait  int64           `cbor:"4,keyasint"` // ms
}

func (a *lockAsk) command() *namespace.Command {
	t := a.Token
	return &namespace.Command{Token: &t, Lock: &namespace.Lock{Inode: a.Inode, Lock: a.Lock, Wait: true}}
}

// awaitLock tries, and queues with whoever leads until it is decided or wait is over.
func (mgr *Manager) awaitLock(ctx context.Context, ask *lockAsk, wait time.Duration) (Answer, error) {
	end := time.Now().Add(wait)
	for {
		r, err := mgr.Coord.Propose(ctx, ask.Inode.Partition(), ask.command())
		if err != nil {
			return Answer{}, err
		}
		if !r.Waits {
			return answerOf(r), r.Err()
		}
		left := time.Until(end)
		if left <= 0 {
			return answerOf(r), nil
		}
		a, err := mgr.queueAt(ctx, ask, left)
		switch {
		case ctx.Err() != nil:
			return Answer{}, ctx.Err()
		case err != nil && !types.IsTransient(err) && !object.IsKind(err, object.KindCanceled):
			return Answer{}, err
		case err == nil && (a.Granted || time.Now().After(end)):
			if !a.Granted && a.Conflict == nil {
				a.Conflict = r.Conflict // nobody has looked since
			}
			return a, nil
		}
		// Who leads has changed, or cannot be reached, and the poll was given up: the next
		// attempt finds who does, or, after a CancelLock, that this is its result.
		if err := background.Backoff(ctx, 6); err != nil {
			return Answer{}, err
		}
	}
}

// queueAt waits at the node that leads, as far as is known here.
func (mgr *Manager) queueAt(ctx context.Context, ask *lockAsk, left time.Duration) (Answer, error) {
	part := ask.Inode.Partition()
	leader, ok := mgr.Coord.Access.Leader(part)
	switch {
	case !ok:
		return Answer{}, coord.ErrNoLeader(part)
	case leader == mgr.Cluster.NodeID:
		return mgr.waiters.poll(ctx, ask, left)
	}
	ctx, cancel := context.WithTimeout(ctx, left+lockRoom)
	defer cancel()
	select {
	case mgr.RemoteWaits <- struct{}{}:
		defer func() { <-mgr.RemoteWaits }()
	default:
		return mgr.crowds.poll(ctx, leader, ask, left)
	}
	over := make(chan struct{})
	defer close(over)
	mgr.Background.Go(func() {
		tick := time.NewTicker(lockLook)
		defer tick.Stop()
		for {
			select {
			case <-over:
				return
			case <-tick.C:
				if now, ok := mgr.Coord.Access.Leader(part); !ok || now != leader {
					cancel()
					return
				}
			}
		}
	})
	send := *ask
	send.Wait = left.Milliseconds()
	return cluster.Call[Answer](ctx, mgr.Cluster, leader, cluster.MethodLockWait, &send)
}

// ServeLockWait is who leads, asked by another node.
func (mgr *Manager) ServeLockWait(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var ask lockAsk
	if err := cbor.Unmarshal(request, &ask); err != nil {
		return nil, object.Errorf(object.KindInvalid, "a question for a lock cannot be read: %w", err)
	}
	a, err := mgr.waiters.poll(ctx, &ask, time.Duration(ask.Wait)*time.Millisecond)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(a)
}

// CancelLock ends the Lock of ctx's token, which waits no longer: granted, if it had been
// before; else it never will be. KindSessionEnded: the lock is lost, or never was.
func (mgr *Manager) CancelLock(ctx context.Context, mut coord.Mutation, ino object.InodeID) (granted bool, err error) {
	t, err := lockToken(mut)
	if err != nil {
		return false, err
	}
	r, err := mgr.Coord.Propose(ctx, ino.Partition(), &namespace.Command{Token: t, CancelLock: &namespace.CancelLock{Kind: object.KindCanceled}})
	switch {
	case err != nil:
		return false, err
	case r.Failed && r.Kind == object.KindSessionEnded:
		return false, r.Err()
	}
	return answerOf(r).Granted, nil
}

// Unlock gives up what the owner has in the range of l, for the session of ctx's token.
// Errors: KindNoLocks where that splits a lock of an inode with MaxLocks,
// KindSessionEnded, KindInvalid.
func (mgr *Manager) Unlock(ctx context.Context, mut coord.Mutation, ino object.InodeID, l object.Lock) error {
	t, err := lockToken(mut)
	if err != nil {
		return err
	}
	l.Session = t.Session
	r, err := mgr.Coord.Propose(ctx, ino.Partition(), &namespace.Command{Token: t, Unlock: &namespace.Unlock{Inode: ino, Lock: l}})
	if err != nil {
		return err
	}
	return r.Err()
}

// TestLock is a lock that is in the way of l, nil when there is none. KindStale: the inode is gone.
func (mgr *Manager) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (conflict *object.Lock, err error) {
	if err := l.Check(); err != nil {
		return nil, err
	}
	err = mgr.Coord.InView(ctx, ino.Partition(), func(v *namespace.View) error {
		if _, err := v.Inode(ino); err != nil {
			return err
		}
		conflict, err = v.Conflict(ino, &l)
		return err
	})
	return conflict, err
}

// HandleCalls makes this node answer the calls of other nodes.
func (mgr *Manager) HandleCalls() {
	mgr.Cluster.Net.HandleCall(cluster.MethodLease, mgr.serveLease)
	mgr.Cluster.Net.HandleCall(cluster.MethodLockWait, mgr.ServeLockWait)
	mgr.Cluster.Net.HandleCall(cluster.MethodLockQueues, mgr.serveLockQueues)
	mgr.Cluster.Net.HandleCall(cluster.MethodLockBatch, mgr.serveLockCrowd)
}

// OnUnlock wakes the waiters of inodes on which locks were released. It never blocks.
func (mgr *Manager) OnUnlock(inos []object.InodeID) { mgr.waiters.freed(inos) }

// OnLeaderChange wakes the waiters in a partition that this node may no longer lead.
func (mgr *Manager) OnLeaderChange(id object.PartitionID) { mgr.waiters.ledChanged(id) }
