package rename

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// This file takes and releases the rename record so that no rename starves.

const (
	// recordPoll bounds the pause between two requests for a record that another node has.
	recordPoll = 30 * time.Millisecond
	// maxTurn is for how long a node takes the record again without leaving the others a chance.
	maxTurn = 500 * time.Millisecond
	// maxPause bounds the pause that follows, which an election would otherwise prolong.
	maxPause = time.Second
)

// errOutdatedKeys means that the rename epoch has risen since the keys were resolved. Nothing has been
// done under the record then.
var errOutdatedKeys = errors.New("a directory was renamed concurrently")

// tenure is a request's hold on this node's turn and on the record.
type tenure struct {
	hasTurn bool
	rec     *namespace.DirRename // nil unless it has the record
}

// withRecord calls move while holding the cluster's rename record. It releases the record only if
// move reports ended; otherwise its next owner resolves this rename.
//
// Each predecessor outdates the keys of a rename that waits for the record. So with a tenure, which the
// caller must release, the record is kept for one more attempt.
func (svc *Service) withRecord(
	ctx context.Context, held *tenure, cmd *namespace.BeginRename, move func(*namespace.DirRename) (ended bool, _ error),
) (err error) {
	mayKeep, ended := held != nil && held.rec == nil, true
	if held == nil {
		held = &tenure{}
	}
	defer func() {
		if !mayKeep || !errors.Is(err, errOutdatedKeys) {
			svc.release(held, ended)
		}
	}()
	if err := svc.acquire(ctx, held, cmd); err != nil {
		return err
	}
	ended = false // in case of a panic
	ended, err = move(held.rec)
	return err
}

// acquire takes the turn and the record. One that was kept is replaced, since the keys may lead
// elsewhere now.
func (svc *Service) acquire(ctx context.Context, held *tenure, cmd *namespace.BeginRename) error {
	if held.rec != nil {
		cmd.Settled = held.rec.Nonce
	} else if err := svc.turns.take(ctx, !svc.Cluster.Alone()); err != nil {
		return err
	}
	held.hasTurn, cmd.Nonce = true, types.RandomID()
	rec, err := svc.BeginRename(ctx, cmd)
	if err == nil {
		held.rec = rec
	}
	return err
}

// release ends a tenure, if it has begun. Unless the rename has ended, the record stays taken.
func (svc *Service) release(held *tenure, ended bool) {
	if !held.hasTurn {
		return
	}
	defer svc.turns.leave()
	rec := held.rec
	if *held = (tenure{}); rec != nil && ended {
		began := time.Now()
		svc.endRename(rec)
		svc.turns.noteRelease(time.Since(began))
	}
}

// turns lets one of this node's renames at a time ask for the record. The next would get it before any
// other node has asked again, so after maxTurn it pauses for as long as they need.
type turns struct {
	slot chan struct{} // a semaphore; it guards the fields below

	began time.Time // when the renames that have followed each other without a pause began
	open  time.Time // until when the record must stay free to give others a chance
}

// take waits for the slot. shared says that there are other nodes.
func (t *turns) take(ctx context.Context, shared bool) error {
	select {
	case t.slot <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	pause := time.Until(t.open)
	if pause > 0 && (!shared || time.Since(t.began) < maxTurn) {
		return nil
	}
	err := wait.Sleep(ctx, max(pause, 0))
	if t.began = time.Now(); err != nil {
		t.leave()
	}
	return err
}

// noteRelease records that the record is free. took is how long that entry needed, as a request will.
func (t *turns) noteRelease(took time.Duration) {
	t.open = time.Now().Add(min(recordPoll+2*took, maxPause))
}

func (t *turns) leave() { <-t.slot }
