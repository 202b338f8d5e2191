package session

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A client whose lease is too old cannot know whether it still has its locks. It is unsure, and
// waits until a renewal tells it.

// briefWait is for how long after becoming unsure the client expects a response to its renewal.
const briefWait = 5 * time.Second

// lapse handles a lease that is too old. Without locks nothing depends on it, so it is given up.
func (s *Session) lapse(l *Lease) {
	s.Fence.Lock()
	if s.lease.Load() != l || l.unsure.Load() != nil || l.fresh(s.Now()) {
		s.Fence.Unlock()
		return
	}
	locked := s.Locked()
	if len(locked) == 0 {
		then := s.replace(l, false)
		s.Fence.Unlock()
		then()
		return
	}
	l.unsureAt.Store(int64(s.Now()))
	l.unsure.Store(new(make(chan struct{})))
	s.Fence.Unlock()
	s.Unsure(locked)
	simhook.Reach(simhook.SessionUnsure)
	s.Log.Warn("the mount cannot confirm its locks; changes, and reads of locked files, wait until the cluster responds", "files", len(locked))
}

// confirm lets the client continue after a renewal, unless that is too old as well.
func (s *Session) confirm(l *Lease) {
	s.Fence.Lock()
	was := l.fresh(s.Now()) && l.wake()
	s.Fence.Unlock()
	if was {
		simhook.Reach(simhook.SessionConfirmed)
		s.Log.Info("the cluster has confirmed the mount's locks; nothing was lost")
	}
}

// Suspect ages the lease, after the cluster has refused a change because its session has ended. That
// may have been an earlier session, so a renewal decides. Without a lease, the backend knows.
func (s *Session) Suspect() {
	if l := s.lease.Load(); l != nil {
		l.renewedAt.Store(int64(s.Now() - l.period))
		s.Current()
	} else {
		s.leaveEnded()
	}
}

// await waits while the client is unsure, or a crashed worker is not fenced. It returns the lease, or nil
// if there is none.
func (s *Session) await(ctx context.Context) (*Lease, error) {
	if err := s.AwaitFence(ctx); err != nil {
		return nil, err
	}
	return s.awaitSure(ctx)
}

// awaitSure is await without the wait for the fence.
func (s *Session) awaitSure(ctx context.Context) (*Lease, error) {
	for {
		if l := s.Current(); l != nil {
			return l, nil
		}
		l := s.lease.Load()
		if l == nil {
			return nil, nil
		}
		if waiters := l.unsure.Load(); waiters != nil {
			select {
			case <-*waiters:
			case <-ctx.Done():
				cause := context.Cause(ctx)
				return nil, object.Errorf(object.KindOf(cause), "the cluster has not confirmed the mount's locks: %w", cause)
			}
		}
	}
}

// AwaitBriefly waits while the client has only just become unsure. After a suspension it learns within
// a round trip whether its session has ended.
func (s *Session) AwaitBriefly(ctx context.Context) {
	if l := s.lease.Load(); l != nil {
		if left := time.Duration(l.unsureAt.Load()) + briefWait - s.Now(); left > 0 {
			ctx, cancel := context.WithTimeout(ctx, left)
			defer cancel()
			_, _ = s.await(ctx) // the caller goes on either way
		}
	}
}

// Gate returns the gate for work that begins now. It waits while the client is unsure, and fails with
// ErrLocksLost once locks have been lost since this call.
func (s *Session) Gate() sendgate.Gate { return s.gate(s.await) }

// GateBeforeFence is Gate for the work of a crashed worker that its fence must not overtake.
func (s *Session) GateBeforeFence() sendgate.Gate { return s.gate(s.awaitSure) }

func (s *Session) gate(await func(context.Context) (*Lease, error)) sendgate.Gate {
	before := s.losses.Load()
	return func(ctx context.Context) error {
		_, err := await(ctx)
		if s.losses.Load() != before {
			return ErrLocksLost
		}
		return err
	}
}
