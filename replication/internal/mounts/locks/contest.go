package locks

import (
	"context"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A request that meets another session's lock contests that session, which ends it if its lease has lapsed.
// DESIGN.md, "Lapsed sessions", describes the protocol.

const (
	// contestTimeout bounds the call to the control leader. Locks work without it, so a conflict then stands.
	contestTimeout = 2 * time.Second
	// endWait bounds a request's wait for the locks of sessions that are ending. A partition without a majority
	// can delay those for any time.
	endWait = 5 * time.Second
)

// holdersAgainst returns the other sessions whose locks in list keep l from being granted.
func holdersAgainst(list []object.Lock, l *object.Lock) (holders []object.ClientID) {
	for i := range list { // which is mostly in the order of sessions
		if o := &list[i]; o.Session != l.Session && (o.Conflicts(l) || namespace.Excludes(o, l)) && !slices.Contains(holders, o.Session) {
			holders = append(holders, o.Session)
		}
	}
	return holders
}

// displaceLapsed ends the lapsed sessions whose locks in list are in the way of l. It returns the inode's locks
// once theirs are gone, or after endWait.
func (mgr *Manager) displaceLapsed(ctx context.Context, ino object.InodeID, list []object.Lock, l *object.Lock) (_ []object.Lock, err error) {
	ending := mgr.contest(ctx, holdersAgainst(list, l))
	isEnding := func(o object.Lock) bool { return slices.Contains(ending, o.Session) }
	for round, start := 0, time.Now(); slices.ContainsFunc(list, isEnding) && time.Since(start) < endWait; round++ {
		if err := background.Backoff(ctx, round); err != nil {
			return nil, err
		}
		if list, err = mgr.locksOf(ctx, ino); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// ContestForWaiters contests the sessions that this node's waiters wait for, because a lease may lapse during a
// wait. It returns when the node closes.
func (mgr *Manager) ContestForWaiters() {
	mgr.Background.Every(mgr.roundInterval(), func() {
		for ino, wanted := range mgr.queues.wanted() {
			list, err := mgr.queues.heldLocks(ino)
			if err != nil { // the queue's next pass reports it
				continue
			}
			for i := range wanted {
				mgr.contest(mgr.Background.Context(), holdersAgainst(list, &wanted[i]))
			}
		}
	})
}

// contest has the control leader end those of the sessions whose lease has lapsed, and returns the ones that are
// ending. It sends nothing for a session whose lease is known to last.
func (mgr *Manager) contest(ctx context.Context, sessions []object.ClientID) (ending []object.ClientID) {
	if len(sessions) == 0 || !absence.IsAllowed(mgr.Cluster) {
		return nil
	}
	now := mgr.Cluster.Uptime()
	sessions = slices.DeleteFunc(sessions, func(s object.ClientID) bool {
		until, _ := mgr.uncontested.Get(s)
		return now < until
	})
	if len(sessions) == 0 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, contestTimeout)
	defer cancel()
	left, err := retryAtLeader(limited, mgr, member.MethodContest, sessions, mgr.contestAsLeader)
	for i, s := range sessions {
		switch {
		case ctx.Err() != nil:
		case err != nil || len(left) != len(sessions): // the next leader begins with full leases
			mgr.uncontested.Add(s, mgr.Cluster.Uptime()+mgr.LeasePeriod/6)
		case left[i] > 0:
			mgr.uncontested.Add(s, now+left[i])
		default:
			ending = append(ending, s)
		}
	}
	return ending
}

// serveContest serves MethodContest at the control leader.
func (mgr *Manager) serveContest(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var sessions []object.ClientID
	if err := cbor.Unmarshal(request, &sessions); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode the contested sessions: %w", err)
	}
	left, err := mgr.contestAsLeader(ctx, sessions)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(left)
}

// contestAsLeader returns for how long each session's lease lasts at least, or 0 if the session is ending.
func (mgr *Manager) contestAsLeader(ctx context.Context, sessions []object.ClientID) ([]time.Duration, error) {
	// A deposed leader misses renewals, and would refuse the next one of a session that is alive.
	now := mgr.Cluster.Awake.Now()
	term, err := mgr.Coord.ConfirmLeadership(ctx, object.Control)
	if err != nil {
		return nil, err
	}
	r := mgr.Coord.Partitions()[object.Control].LeaderReplica()
	if r == nil {
		return nil, txn.ErrNoLeader(object.Control)
	}
	return txn.ReadLocal(r, func(v *namespace.View) ([]time.Duration, error) {
		left := make([]time.Duration, len(sessions))
		for i, s := range sessions {
			state, err := v.Lease(s)
			if err == nil && state == namespace.LeaseActive {
				left[i], err = mgr.renewals.contest(term, s, now)
			}
			if err != nil {
				return nil, err
			}
			if left[i] == 0 {
				mgr.roundDue.Notify()
			}
		}
		return left, nil
	})
}
