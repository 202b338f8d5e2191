package locks

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lockRequest is a waiter's request to the leader of the inode's partition.
type lockRequest struct {
	Inode object.InodeID  `cbor:"1,keyasint"`
	Lock  object.Lock     `cbor:"2,keyasint"`
	Token namespace.Token `cbor:"3,keyasint"`
	Wait  int64           `cbor:"4,keyasint"` // ms
}

func (a *lockRequest) command() *namespace.Command {
	t := a.Token
	return &namespace.Command{Token: &t, Lock: &namespace.Lock{Inode: a.Inode, Lock: a.Lock, Wait: true}}
}

// awaitLock proposes the lock, then queues at the leader until it is decided or wait has passed.
func (mgr *Manager) awaitLock(ctx context.Context, req *lockRequest, wait time.Duration) (Answer, error) {
	end := time.Now().Add(wait)
	for {
		r, err := mgr.Coord.Propose(ctx, req.Inode.Partition(), req.command())
		if err != nil {
			return Answer{}, err
		}
		if !r.Waits {
			return answerOf(r), r.Err()
		}
		if isAboutDatabase(&req.Lock, r.Conflict) && r.Conflict.Session != req.Lock.Session {
			if a, decided, err := mgr.refuseWaiter(ctx, req); decided {
				return a, err
			}
			continue
		}
		mgr.contest(ctx, holdersAgainst([]object.Lock{*r.Conflict}, &req.Lock)) // the wait may be too short for ContestForWaiters
		left := time.Until(end)
		if left <= 0 {
			return answerOf(r), nil
		}
		a, err := mgr.waitAtLeader(ctx, req, left)
		switch {
		case ctx.Err() != nil:
			return Answer{}, ctx.Err()
		case err != nil && !types.IsTransient(err) && !object.IsKind(err, object.KindCanceled):
			return Answer{}, err
		case err == nil && (a.Granted || time.Now().After(end)):
			if !a.Granted && a.Conflict == nil {
				a.Conflict = r.Conflict // the queue has seen no newer conflict
			}
			return a, nil
		}
		// The leader changed or is unreachable, or the request was canceled. The next proposal
		// finds the new leader, or the stored result of CancelLock.
		if err := background.Backoff(ctx, 6); err != nil {
			return Answer{}, err
		}
	}
}

// waitAtLeader polls the queue at the partition's leader, and gives up if the leader changes.
func (mgr *Manager) waitAtLeader(ctx context.Context, req *lockRequest, left time.Duration) (Answer, error) {
	part := req.Inode.Partition()
	leader, ok := mgr.Coord.Access.Leader(part)
	switch {
	case !ok:
		return Answer{}, txn.ErrNoLeader(part)
	case leader == mgr.Cluster.NodeID:
		return mgr.queues.poll(ctx, req, left)
	}
	ctx, cancel := context.WithTimeout(ctx, left+callMargin)
	defer cancel()
	select {
	case mgr.RemoteWaits <- struct{}{}:
		defer func() { <-mgr.RemoteWaits }()
	default:
		return mgr.batches.poll(ctx, leader, req, left)
	}
	done := make(chan struct{})
	defer close(done)
	mgr.Background.Go(func() {
		tick := time.NewTicker(leaderPoll)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				if now, ok := mgr.Coord.Access.Leader(part); !ok || now != leader {
					cancel()
					return
				}
			}
		}
	})
	send := *req
	send.Wait = left.Milliseconds()
	return member.Call[Answer](ctx, mgr.Cluster, leader, member.MethodLockWait, &send)
}

// ServeLockWait serves MethodLockWait at the partition's leader.
func (mgr *Manager) ServeLockWait(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var req lockRequest
	if err := cbor.Unmarshal(request, &req); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a lock request: %w", err)
	}
	a, err := mgr.queues.poll(ctx, &req, time.Duration(req.Wait)*time.Millisecond)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(a)
}
