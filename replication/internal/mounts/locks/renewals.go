package locks

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The bounds on lapsed sessions. The control leader reads all sessions in each round.
const maxLapsedPerUser, maxLapsed = 1024, 8192

// renewals is the control leader's record of when each session was last renewed. Its times are those
// of the node's AwakeClock. Its mutex decides between a renewal and the end of a session.
type renewals struct {
	period time.Duration
	bound  absence.Bound

	mu       sync.Mutex // guards what follows
	term     uint64     // the Raft term of sessions
	sessions map[object.ClientID]renewal
}

// renewal is what the leader of one term knows of a session.
type renewal struct {
	at    time.Duration // of the last renewal, or of the first look at the session
	heard bool          // it was renewed in this term
	ended bool          // this leader has decided to end it, and refuses its renewals
}

// enterTerm resets the record if term is newer. If term is older or 0, it changes nothing and
// returns false, so that decisions stand. The caller holds mu.
func (r *renewals) enterTerm(term uint64) bool {
	if term == 0 || term < r.term {
		return false
	}
	if r.term != term {
		r.term, r.sessions = term, map[object.ClientID]renewal{}
	}
	return true
}

// of returns a session's record. One that is seen for the first time counts as renewed now. The caller holds mu.
func (r *renewals) of(s object.ClientID, now time.Duration) renewal {
	last, ok := r.sessions[s]
	if !ok {
		last.at = now
		r.sessions[s] = last
	}
	return last
}

// end decides to end a session. The caller holds mu.
func (r *renewals) end(s object.ClientID) {
	last := r.sessions[s]
	last.ended = true
	r.sessions[s] = last
}

// renew records a renewal. It fails with KindSessionEnded if the session's end is decided, and with
// KindUnavailable if term is not current.
func (r *renewals) renew(term uint64, s object.ClientID, now time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !r.enterTerm(term):
		return txn.ErrNoLeader(object.Control)
	case r.sessions[s].ended:
		return errSessionEnded(s)
	}
	r.sessions[s] = renewal{at: now, heard: true}
	return nil
}

// contest decides to end an active session if its lease has lapsed, and then returns 0. Otherwise it returns
// for how long the lease lasts at least.
func (r *renewals) contest(term uint64, s object.ClientID, now time.Duration) (left time.Duration, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.enterTerm(term) {
		return 0, txn.ErrNoLeader(object.Control)
	}
	if last := r.of(s, now); !last.ended && now-last.at <= r.period {
		return max(last.at+r.period-now, 1), nil
	}
	r.end(s)
	return 0, nil
}

// verdict has the active sessions whose records have to change.
type verdict struct {
	ending, lapsed, returned []object.ClientID
	crowded                  []namespace.Lease // all lapsed sessions if they exceed a bound, for thinOut
}

// review judges all active sessions, and forgets old inactive ones. Unless mayLapse is set, a session ends with
// its lease.
func (r *renewals) review(term uint64, active []namespace.Lease, now absence.Timer, mayLapse bool) (v verdict) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.enterTerm(term) {
		return v
	}
	var kept []namespace.Lease
	isActive := map[object.ClientID]bool{}
	for _, l := range active {
		isActive[l.Session] = true
		last := r.of(l.Session, now.Awake)
		silent, began := now.Awake-last.at > r.period, l.Lapsed
		switch {
		case last.ended, silent && (!mayLapse || now.IsOver(last.at, began)):
			v.ending = append(v.ending, l.Session)
		case silent:
			kept = append(kept, l)
			if began == 0 {
				v.lapsed = append(v.lapsed, l.Session)
			}
		case last.heard && began != 0:
			v.returned = append(v.returned, l.Session)
		}
	}
	if len(absence.Excess(r.bound, kept, func(l namespace.Lease) (string, int64) { return l.User, l.Lapsed })) > 0 {
		v.crowded = kept
	}
	for _, s := range v.ending {
		r.end(s)
	}
	for s, last := range r.sessions {
		if !isActive[s] && now.Awake-last.at > r.period {
			delete(r.sessions, s)
		}
	}
	return v
}

// thinOut decides to end the lapsed sessions that lie beyond the bounds. Those without locks go first: a mount
// does not return to such a session.
func (r *renewals) thinOut(term uint64, crowded []namespace.Lease, hasLocks map[object.ClientID]bool, now absence.Timer) (ending []object.ClientID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.enterTerm(term) {
		return nil
	}
	silent := slices.DeleteFunc(crowded, func(l namespace.Lease) bool { return now.Awake-r.of(l.Session, now.Awake).at <= r.period })
	describe := func(l namespace.Lease) (user string, began int64) {
		if began = cmp.Or(l.Lapsed, now.Date.UnixNano()); !hasLocks[l.Session] {
			began += math.MinInt64 // before every date
		}
		return l.User, began
	}
	for _, l := range absence.Excess(r.bound, silent, describe) {
		r.end(l.Session)
		ending = append(ending, l.Session)
	}
	return ending
}
