package locks

import (
	"context"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ExpireLeases ends expired and closed sessions whenever this node leads the control group. It
// returns when the node closes.
func (mgr *Manager) ExpireLeases() {
	mgr.Background.Every(min(max(mgr.LeasePeriod/30, 50*time.Millisecond), time.Second), func() {
		r := mgr.Coord.Partitions()[object.Control].LeaderReplica()
		if r == nil {
			return
		}
		if err := mgr.endLeases(r); err != nil {
			mgr.leases.backOff()
			mgr.Background.LogFailure("ending sessions", err)
		}
	})
}

// endLeases runs one round: it expires overdue sessions, and advances those that are ending.
func (mgr *Manager) endLeases(r *txn.Replica) error {
	if !mgr.leases.due() {
		return nil
	}
	term := r.Group.Stats().ReadyTerm
	byState, err := leasesOf(r)
	if err != nil || term == 0 {
		return err
	}
	if expired := mgr.leases.expire(term, byState[namespace.LeaseActive], mgr.LeasePeriod, mgr.Cluster.Awake.Now()); len(expired) > 0 {
		expired = expired[:min(len(expired), leaseBatch)] // the rest follow in the next round
		simhook.Reach(simhook.LeaseExpired)
		mgr.Log.Warn("ending sessions whose client lease was not renewed in time", "sessions", len(expired), "first", expired[0])
		if err := mgr.setLease(expired, namespace.LeaseEnding, term); err != nil {
			return err
		}
		mgr.counts.expired.Add(int64(len(expired)))
		if byState, err = leasesOf(r); err != nil {
			return err
		}
	}
	if err := mgr.fenceSessions(byState[namespace.LeaseEnding]); err != nil {
		return err
	}
	if byState, err = leasesOf(r); err != nil {
		return err
	}
	if err := mgr.dropLocks(byState[namespace.LeaseFenced]); err != nil {
		return err
	}
	mgr.leases.succeeded()
	return nil
}

// leasesOf returns the registered sessions by lease state, from a local replica.
func leasesOf(r *txn.Replica) (byState [namespace.LeaseFenced + 1][]object.ClientID, err error) {
	v, err := r.Machine.Local()
	if err != nil {
		return byState, err
	}
	defer v.Close()
	err = v.Leases(func(l namespace.Lease) {
		if int(l.State) < len(byState) {
			byState[l.State] = append(byState[l.State], l.Session)
		}
	})
	return byState, err
}

// setLease moves sessions to a state; state 0 deletes them. Unless term is 0, the entry takes
// effect only in that Raft term.
func (mgr *Manager) setLease(list []object.ClientID, to namespace.LeaseState, term uint64) error {
	r, err := mgr.Coord.Propose(mgr.Background.Context(), object.Control,
		&namespace.Command{SetLease: &namespace.SetLease{Sessions: list, State: to, Term: term}})
	if err != nil {
		return err
	}
	return r.Err()
}

// fenceSessions makes every partition refuse the sessions' mutations, then marks them fenced.
func (mgr *Manager) fenceSessions(list []object.ClientID) error {
	if len(list) == 0 {
		return nil
	}
	list = list[:min(len(list), leaseBatch)]
	err := mgr.Coord.InEvery(mgr.Background.Context(), fenceConcurrency, func(ctx context.Context, id object.PartitionID) error {
		r, err := mgr.Coord.Propose(ctx, id, &namespace.Command{EndSessions: &namespace.EndSessions{Sessions: list}})
		if err != nil {
			return err
		}
		return r.Err()
	})
	if err != nil {
		return err
	}
	return mgr.setLease(list, namespace.LeaseFenced, 0)
}

// dropLocks releases the locks of fenced sessions, then deletes the sessions.
func (mgr *Manager) dropLocks(list []object.ClientID) error {
	if len(list) == 0 {
		return nil
	}
	list = list[:min(len(list), leaseBatch)]
	for id := range mgr.Coord.PartitionIDs(object.Control) {
		var nonEmpty []object.ClientID
		err := mgr.Coord.InView(mgr.Background.Context(), id, func(v *namespace.View) error {
			for _, s := range list {
				has, err := v.HasLocks(s)
				if err != nil {
					return err
				}
				if has {
					nonEmpty = append(nonEmpty, s)
				}
			}
			return nil
		})
		for done := len(nonEmpty) == 0; err == nil && !done; {
			var r *namespace.Result
			if r, err = mgr.Coord.Propose(mgr.Background.Context(), id,
				&namespace.Command{DropLocks: &namespace.DropLocks{Sessions: nonEmpty}}); err == nil {
				done = r.Done
				err = r.Err()
			}
		}
		if err != nil {
			return err
		}
	}
	return mgr.setLease(list, 0, 0)
}

// leases is the control leader's record of when each session was last renewed. Its times are those
// of the node's AwakeClock.
type leases struct {
	mu sync.Mutex // guards what follows

	term     uint64 // the Raft term of lastSeen and ended
	lastSeen map[object.ClientID]time.Duration
	ended    map[object.ClientID]bool // expired in this term; renewals are refused

	pauses *backoff.ExponentialBackOff // after failed rounds of ending sessions; nil if the last succeeded
	retry  time.Time                   // when the next round may start
}

// enterTerm resets the record if term is newer. If term is older or 0, it changes nothing and
// returns false, so that expiries stand. The caller holds mu.
func (l *leases) enterTerm(term uint64) bool {
	if term == 0 || term < l.term {
		return false
	}
	if l.term != term {
		l.term, l.lastSeen, l.ended = term, map[object.ClientID]time.Duration{}, map[object.ClientID]bool{}
	}
	return true
}

// renew records a renewal. It fails with KindSessionEnded if the session has expired, and with
// KindUnavailable if term is not current.
func (l *leases) renew(term uint64, s object.ClientID, now time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.enterTerm(term):
		return txn.ErrNoLeader(object.Control)
	case l.ended[s]:
		return errSessionEnded(s)
	}
	l.lastSeen[s] = now
	return nil
}

// expire marks and returns the active sessions that were not renewed within lease, and forgets old
// inactive ones. A session seen for the first time counts as renewed now.
func (l *leases) expire(term uint64, active []object.ClientID, lease, now time.Duration) (list []object.ClientID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.enterTerm(term) {
		return nil
	}
	isActive := map[object.ClientID]bool{}
	for _, s := range active {
		isActive[s] = true
		at, ok := l.lastSeen[s]
		switch {
		case !ok:
			l.lastSeen[s] = now
		case now-at > lease:
			l.ended[s] = true
			list = append(list, s)
		}
	}
	for s, at := range l.lastSeen {
		if !isActive[s] && now-at > lease {
			delete(l.lastSeen, s)
			delete(l.ended, s)
		}
	}
	return list
}

// backOff delays the next round, for longer after each failure.
func (l *leases) backOff() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pauses == nil {
		l.pauses = wait.Doubling(200*time.Millisecond, maxExpiryBackoff, 0)
	}
	l.retry = time.Now().Add(l.pauses.NextBackOff())
}

func (l *leases) due() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !time.Now().Before(l.retry)
}

func (l *leases) succeeded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pauses, l.retry = nil, time.Time{}
}
