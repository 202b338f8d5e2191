package locks

import (
	"context"
	"math"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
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
	// below the time for which partitions keep an ended session's fence, because the fence is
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

// OpenLease registers a user's session so that it may take locks, and returns the lease period, which
// counts from before the call. Unless it is renewed in time, the session may end: its mutations then fail
// with KindSessionEnded and its locks are dropped. OpenLease is idempotent.
func (mgr *Manager) OpenLease(ctx context.Context, s object.ClientID, user string) (time.Duration, error) {
	if s.IsZero() {
		return 0, object.Errorf(object.KindInvalid, "the session ID is empty")
	}
	req := leaseRequest{Session: s, Begin: true}
	if absence.IsAllowed(mgr.Cluster) {
		req.User = user
	}
	return mgr.requestLease(ctx, req)
}

// RenewLease restarts a session's lease from the time of the call. It fails with KindSessionEnded
// if the session has ended, and with KindPrecondition if the session was never registered.
func (mgr *Manager) RenewLease(ctx context.Context, s object.ClientID) (time.Duration, error) {
	return mgr.requestLease(ctx, leaseRequest{Session: s})
}

// CloseLease ends a session permanently. Its locks are dropped soon after.
func (mgr *Manager) CloseLease(ctx context.Context, s object.ClientID) error {
	r, err := mgr.Coord.Propose(ctx, object.Control,
		&namespace.Command{SetLease: &namespace.SetLease{Sessions: []object.ClientID{s}, State: namespace.LeaseEnding}})
	if err != nil {
		return err
	}
	return r.Err()
}

// fenceTokens is how many sequence numbers FenceSession may use, after those that it fences.
const fenceTokens = 1 << 20

// FenceSession returns once every partition refuses a session's tokens up to a sequence number, which
// must itself be unused. The session keeps its locks. FenceSession is idempotent.
func (mgr *Manager) FenceSession(ctx context.Context, s object.ClientID, through uint64) error {
	if s.IsZero() || through == 0 || through > math.MaxInt64 {
		return object.Errorf(object.KindInvalid, "a fence needs a session, and a sequence number from 1 to %d", int64(math.MaxInt64))
	}
	return mgr.Coord.InEvery(ctx, fenceConcurrency, func(ctx context.Context, id object.PartitionID) error {
		// An acknowledged token is refused. One entry acknowledges a limited number of results.
		for seq := through + 1; seq <= through+fenceTokens; seq++ {
			r, err := mgr.Coord.Propose(ctx, id, &namespace.Command{Token: &namespace.Token{Session: s, Seq: seq, Ack: through},
				CancelLock: &namespace.CancelLock{Kind: object.KindCanceled}})
			if err != nil || object.IsKind(r.Err(), object.KindSessionEnded) {
				return err
			}
			var refusal *namespace.Result
			err = mgr.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
				refusal, err = v.Refusal(namespace.Token{Session: s, Seq: through})
				return err
			})
			if err != nil || refusal != nil {
				return err
			}
			if !object.IsKind(r.Err(), object.KindCanceled) {
				break
			}
		}
		return object.Errorf(object.KindUnavailable, "partition %d has not taken the fence of session %s", id, s)
	})
}

// leaseRequest registers or renews a session.
type leaseRequest struct {
	Session object.ClientID `cbor:"1,keyasint"`
	Begin   bool            `cbor:"2,keyasint,omitempty"`
	User    string          `cbor:"3,keyasint,omitempty"` // with Begin; since formats.Rules25
}

type leaseResponse struct {
	Lease int64 `cbor:"1,keyasint"` // ns
}

// requestLease calls the control leader, and retries transient errors until the coordinator's
// timeout.
func (mgr *Manager) requestLease(ctx context.Context, req leaseRequest) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, mgr.Coord.Timeout())
	defer cancel()
	a, err := retryAtLeader(ctx, mgr, member.MethodLease, req, mgr.renewAsLeader)
	if err != nil {
		return 0, err
	}
	mgr.registered.Add(req.Session, mgr.Cluster.Uptime())
	return time.Duration(a.Lease), nil
}

// retryAtLeader repeats callLeader after transient errors, until ctx ends.
func retryAtLeader[Req, Resp any](
	ctx context.Context, mgr *Manager, method uint16, req Req, local func(context.Context, Req) (Resp, error),
) (Resp, error) {
	for round := 0; ; round++ {
		resp, err := callLeader(ctx, mgr, method, req, local)
		if err == nil || !types.IsTransient(err) || background.Backoff(ctx, round) != nil {
			return resp, err
		}
	}
}

// callLeader calls a method at the control leader, or local if this node is the leader.
func callLeader[Req, Resp any](
	ctx context.Context, mgr *Manager, method uint16, req Req, local func(context.Context, Req) (Resp, error),
) (resp Resp, err error) {
	leader, ok := mgr.Coord.Access.Leader(object.Control)
	if !ok {
		if err := mgr.Coord.Access.FindLeader(ctx, object.Control); err != nil {
			return resp, err
		}
		if leader, ok = mgr.Coord.Access.Leader(object.Control); !ok {
			return resp, txn.ErrNoLeader(object.Control)
		}
	}
	if leader == mgr.Cluster.NodeID {
		return local(ctx, req)
	}
	ctx, cancel := context.WithTimeout(ctx, leaseCallTimeout)
	defer cancel()
	resp, err = member.Call[Resp](ctx, mgr.Cluster, leader, method, &req)
	if err != nil && types.IsTransient(err) {
		_ = mgr.Coord.Access.FindLeader(ctx, object.Control) // for the next attempt
	}
	return resp, err
}

// serveLease serves MethodLease at the control leader.
func (mgr *Manager) serveLease(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var req leaseRequest
	if err := cbor.Unmarshal(request, &req); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a lease request: %w", err)
	}
	if req.Session.IsZero() {
		return nil, object.Errorf(object.KindInvalid, "a lease request has no session id")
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
	r := mgr.Coord.Partitions()[object.Control].LeaderReplica()
	if r == nil {
		return a, txn.ErrNoLeader(object.Control)
	}
	term := r.Group.Stats().ReadyTerm
	if err := mgr.renewals.renew(term, req.Session, mgr.Cluster.Awake.Now()); err != nil {
		return a, err
	}
	if req.Begin {
		r, err := mgr.Coord.Propose(ctx, object.Control,
			&namespace.Command{SetLease: &namespace.SetLease{Sessions: []object.ClientID{req.Session},
				State: namespace.LeaseActive, User: req.User}})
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
		return a, txn.ErrNoLeader(object.Control)
	}
	v, err := r.Machine.Local()
	if err != nil {
		return a, err
	}
	defer v.Close()
	return leaseResponse{Lease: int64(mgr.LeasePeriod)}, checkLease(v, req.Session)
}

// requireLease fails unless the session was seen registered within registeredTTL. If it has ended
// since, the partitions' fences refuse its locks.
func (mgr *Manager) requireLease(ctx context.Context, s object.ClientID) error {
	if mgr.isRegistered(s) {
		return nil
	}
	err := mgr.Coord.InView(ctx, object.Control, func(v *namespace.View) error { return checkLease(v, s) })
	if err == nil {
		mgr.registered.Add(s, mgr.Cluster.Uptime())
	}
	return err
}

func (mgr *Manager) isRegistered(s object.ClientID) bool {
	at, ok := mgr.registered.Get(s)
	return ok && mgr.Cluster.Uptime()-at < registeredTTL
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
	return object.Errorf(object.KindPrecondition,
		"session %s has no lease: register it before its first lock (POST /fs/sessions/%s)", s, s)
}

func errSessionEnded(s object.ClientID) error {
	return object.Errorf(object.KindSessionEnded,
		"session %s was ended because it was closed, evicted, or silent for too long or while its locks were wanted: its locks are lost; start a new session", s)
}
