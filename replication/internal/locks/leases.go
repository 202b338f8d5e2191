package locks

import (
	"context"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DESIGN.md, "Client leases", describes the protocol and a crash after each step.

const (
	// leaseCallTimeout bounds one call to the control leader.
	leaseCallTimeout = 5 * time.Second
	// maxRegistered and registeredTTL bound the cache of registered sessions. The TTL must stay
	// below the 24 hours for which partitions keep an ended session's fence, because the fence is
	// what makes a stale cache entry harmless.
	maxRegistered = 1 << 14
	registeredTTL = time.Hour
	// leaseBatch is how many sessions one entry ends.
	leaseBatch = 256
	// fenceConcurrency is how many partitions are fenced at a time.
	fenceConcurrency = 16
	// maxExpiryBackoff bounds the pause after a failed round of ending sessions.
	maxExpiryBackoff = 30 * time.Second
)

// leases is the control leader's record of when each session was last renewed.
type leases struct {
	mu sync.Mutex // guards what follows

	term     uint64 // the Raft term of lastSeen and ended
	lastSeen map[object.ClientID]time.Time
	ended    map[object.ClientID]bool // expired in this term; renewals are refused

	failed int       // consecutive failed rounds of ending sessions
	retry  time.Time // when the next round may start
}

// enterTerm resets the record if term is newer. If term is older or 0, it changes nothing and
// returns false, so that expiries stand. The caller holds mu.
func (l *leases) enterTerm(term uint64) bool {
	if term == 0 || term < l.term {
		return false
	}
	if l.term != term {
		l.term, l.lastSeen, l.ended = term, map[object.ClientID]time.Time{}, map[object.ClientID]bool{}
	}
	return true
}

// renew records a renewal. It fails with KindSessionEnded if the session has expired, and with
// KindUnavailable if term is not current.
func (l *leases) renew(term uint64, s object.ClientID) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.enterTerm(term):
		return coord.ErrNoLeader(object.Control)
	case l.ended[s]:
		return errSessionEnded(s)
	}
	l.lastSeen[s] = time.Now()
	return nil
}

// expire marks and returns the active sessions that were not renewed within lease, and forgets old
// inactive ones. A session seen for the first time counts as renewed now.
func (l *leases) expire(term uint64, active []object.ClientID, lease time.Duration) (list []object.ClientID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.enterTerm(term) {
		return nil
	}
	now, isActive := time.Now(), map[object.ClientID]bool{}
	for _, s := range active {
		isActive[s] = true
		at, ok := l.lastSeen[s]
		switch {
		case !ok:
			l.lastSeen[s] = now
		case now.Sub(at) > lease:
			l.ended[s] = true
			list = append(list, s)
		}
	}
	for s, at := range l.lastSeen {
		if !isActive[s] && now.Sub(at) > lease {
			delete(l.lastSeen, s)
			delete(l.ended, s)
		}
	}
	return list
}

func (mgr *Manager) isRegistered(s object.ClientID) bool {
	at, ok := mgr.registered.Get(s)
	if !ok {
		return false
	}
	// Check the wall clock too, because the monotonic clock stops while a machine is suspended.
	now := time.Now()
	return now.Sub(at) < registeredTTL && now.Round(0).Sub(at).Abs() < registeredTTL
}

// requireLease fails unless the session was seen registered within registeredTTL. If it has ended
// since, the partitions' fences refuse its locks.
func (mgr *Manager) requireLease(ctx context.Context, s object.ClientID) error {
	if mgr.isRegistered(s) {
		return nil
	}
	err := mgr.Coord.InView(ctx, object.Control, func(v *namespace.View) error { return checkLease(v, s) })
	if err == nil {
		mgr.registered.Add(s, time.Now())
	}
	return err
}

// checkLease returns nil if a session's lease is active.
func checkLease(v *namespace.View, s object.ClientID) error {
	state, err := v.Lease(s)
	if err != nil || state == namespace.LeaseActive {
		return err
	}
	ended, err := v.SessionEnded(s)
	switch {
	case err != nil:
		return err
	case ended || state != 0:
		return errSessionEnded(s)
	}
	return object.Errorf(object.KindPrecondition, "session %s has no lease: register it before its first lock (POST /fs/sessions/%s)", s, s)
}

func errSessionEnded(s object.ClientID) error {
	return object.Errorf(object.KindSessionEnded, "session %s was ended because it was closed or not renewed in time: its locks are lost; start a new session", s)
}

// leaseRequest registers or renews a session.
type leaseRequest struct {
	Session object.ClientID `cbor:"1,keyasint"`
	Begin   bool            `cbor:"2,keyasint,omitempty"`
}

type leaseResponse struct {
	Lease int64 `cbor:"1,keyasint"` // ns
}

// OpenLease registers a session so that it may take locks, and returns the lease period, which
// counts from before the call. Unless it is renewed in time, the session ends: its mutations fail
// with KindSessionEnded and its locks are dropped. OpenLease is idempotent.
func (mgr *Manager) OpenLease(ctx context.Context, s object.ClientID) (time.Duration, error) {
	if s.IsZero() {
		return 0, object.Errorf(object.KindInvalid, "the session ID is empty")
	}
	return mgr.requestLease(ctx, leaseRequest{Session: s, Begin: true})
}

// RenewLease restarts a session's lease from the time of the call. It fails with KindSessionEnded
// if it is too late, and with KindPrecondition if the session was never registered.
func (mgr *Manager) RenewLease(ctx context.Context, s object.ClientID) (time.Duration, error) {
	return mgr.requestLease(ctx, leaseRequest{Session: s})
}

// CloseLease ends a session permanently. Its locks are dropped soon after.
func (mgr *Manager) CloseLease(ctx context.Context, s object.ClientID) error {
	r, err := mgr.Coord.Propose(ctx, object.Control, &namespace.Command{SetLease: &namespace.SetLease{Sessions: []object.ClientID{s}, State: namespace.LeaseEnding}})
	if err != nil {
		return err
	}
	return r.Err()
}

// requestLease calls the control leader, and retries transient errors until the coordinator's
// timeout.
func (mgr *Manager) requestLease(ctx context.Context, req leaseRequest) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, mgr.Coord.Timeout())
	defer cancel()
	for round := 0; ; round++ {
		a, err := mgr.requestLeaseOnce(ctx, req)
		if err == nil {
			mgr.registered.Add(req.Session, time.Now())
			return time.Duration(a.Lease), nil
		}
		if !types.IsTransient(err) {
			return 0, err
		}
		if background.Backoff(ctx, round) != nil {
			return 0, err
		}
	}
}

func (mgr *Manager) requestLeaseOnce(ctx context.Context, req leaseRequest) (a leaseResponse, err error) {
	leader, ok := mgr.Coord.Access.Leader(object.Control)
	if !ok {
		if err := mgr.Coord.Access.FindLeader(ctx, object.Control); err != nil {
			return a, err
		}
		if leader, ok = mgr.Coord.Access.Leader(object.Control); !ok {
			return a, coord.ErrNoLeader(object.Control)
		}
	}
	if leader == mgr.Cluster.NodeID {
		return mgr.renewAsLeader(ctx, req)
	}
	ctx, cancel := context.WithTimeout(ctx, leaseCallTimeout)
	defer cancel()
	a, err = cluster.Call[leaseResponse](ctx, mgr.Cluster, leader, cluster.MethodLease, &req)
	if err != nil && types.IsTransient(err) {
		_ = mgr.Coord.Access.FindLeader(ctx, object.Control) // for the next attempt
	}
	return a, err
}

// serveLease serves MethodLease at the control leader.
func (mgr *Manager) serveLease(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var req leaseRequest
	if err := cbor.Unmarshal(request, &req); err != nil || req.Session.IsZero() {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a lease request: %w", err)
	}
	a, err := mgr.renewAsLeader(ctx, req)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(a)
}

// renewAsLeader records a renewal, and only then confirms that this node still leads and that the
// lease is active. Any later leader therefore takes over after a successful renewal was sent.
func (mgr *Manager) renewAsLeader(ctx context.Context, req leaseRequest) (a leaseResponse, err error) {
	r := mgr.Coord.Partitions[object.Control].Led()
	if r == nil {
		return a, coord.ErrNoLeader(object.Control)
	}
	term := r.Group.Stats().ReadyTerm
	if err := mgr.leases.renew(term, req.Session); err != nil {
		return a, err
	}
	if req.Begin {
		r, err := mgr.Coord.Propose(ctx, object.Control, &namespace.Command{SetLease: &namespace.SetLease{Sessions: []object.ClientID{req.Session}, State: namespace.LeaseActive}})
		if err != nil {
			return a, err
		}
		if err := r.Err(); err != nil {
			return a, err
		}
	}
	switch now, err := mgr.Coord.ConfirmLeadership(ctx, object.Control); {
	case err != nil:
		return a, err
	case now != term:
		return a, coord.ErrNoLeader(object.Control)
	}
	v, err := r.Machine.Local()
	if err != nil {
		return a, err
	}
	defer v.Close()
	return leaseResponse{Lease: int64(mgr.LeasePeriod)}, checkLease(v, req.Session)
}

// ExpireLeases ends expired and closed sessions whenever this node leads the control group. It
// returns when the node closes.
func (mgr *Manager) ExpireLeases() {
	mgr.Background.Every(min(max(mgr.LeasePeriod/30, 50*time.Millisecond), time.Second), func() {
		r := mgr.Coord.Partitions[object.Control].Led()
		if r == nil {
			return
		}
		if err := mgr.endLeases(r); err != nil {
			mgr.leases.backOff()
			mgr.Background.LogFailure("ending sessions", err)
		}
	})
}

// backOff delays the next round, for longer after each failure.
func (l *leases) backOff() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed++
	l.retry = time.Now().Add(min(100*time.Millisecond<<min(l.failed, 10), maxExpiryBackoff))
}

func (l *leases) due() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !time.Now().Before(l.retry)
}

func (l *leases) succeeded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed, l.retry = 0, time.Time{}
}

// endLeases runs one round: it expires overdue sessions, and advances those that are ending.
func (mgr *Manager) endLeases(r *coord.Replica) error {
	if !mgr.leases.due() {
		return nil
	}
	term := r.Group.Stats().ReadyTerm
	byState, err := leasesOf(r)
	if err != nil || term == 0 {
		return err
	}
	if expired := mgr.leases.expire(term, byState[namespace.LeaseActive], mgr.LeasePeriod); len(expired) > 0 {
		expired = expired[:min(len(expired), leaseBatch)] // the rest follow in the next round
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
func leasesOf(r *coord.Replica) (byState [namespace.LeaseFenced + 1][]object.ClientID, err error) {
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
	r, err := mgr.Coord.Propose(mgr.Background.Context(), object.Control, &namespace.Command{SetLease: &namespace.SetLease{Sessions: list, State: to, Term: term}})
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
	g, ctx := errgroup.WithContext(mgr.Background.Context())
	g.SetLimit(fenceConcurrency)
	for id := range mgr.Coord.PartitionIDs(object.Control) {
		g.Go(func() error {
			r, err := mgr.Coord.Propose(ctx, id, &namespace.Command{EndSessions: &namespace.EndSessions{Sessions: list}})
			if err != nil {
				return err
			}
			return r.Err()
		})
	}
	if err := g.Wait(); err != nil {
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
			if r, err = mgr.Coord.Propose(mgr.Background.Context(), id, &namespace.Command{DropLocks: &namespace.DropLocks{Sessions: nonEmpty}}); err == nil {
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
