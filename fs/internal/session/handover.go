package session

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// fenceRetry is the pause between two attempts to fence a crashed worker, and fenceTimeout bounds one.
	fenceRetry   = time.Second
	fenceTimeout = 30 * time.Second
)

// Resumer is the part of api.Client that a successor needs of its Backend.
type Resumer interface {
	ResumeSession(id object.ClientID, above uint64)
	FenceSession(ctx context.Context, id object.ClientID, above uint64) error
}

// saved is the part of Session that a successor inherits.
type saved struct {
	mu     sync.Mutex // guards the fields below; taken after Fence
	record journal.Record
	value  journal.Session
}

// save records the session and its lease, with a change of the rest if that is not nil.
func (s *Session) save(change func(*journal.Session)) {
	if s.Journal == nil {
		return
	}
	s.saved.mu.Lock()
	defer s.saved.mu.Unlock()
	v := &s.saved.value
	if id := s.Backend.Session(); id != v.ID {
		v.ID, v.Previous = id, v.ID
	}
	if v.Period = 0; change != nil {
		change(v)
	}
	if l := s.lease.Load(); l != nil && l.session == v.ID {
		v.Period, v.RenewedAt = l.period, time.Duration(l.renewedAt.Load())
	}
	s.Journal.Put(&s.saved.record, v)
}

// Inherit continues the session in the journal, if there is one, and reports whether its worker has
// crashed. It must precede Run and all requests.
func (s *Session) Inherit() (crashed bool) {
	for record, v := range journal.Inherited[journal.Session](s.Journal) {
		s.Backend.(Resumer).ResumeSession(v.ID, s.Journal.Base())
		for _, id := range []object.ClientID{v.ID, v.Previous} {
			if !v.Retired && !id.IsZero() && !slices.Contains(v.Unfenced, id) {
				v.Unfenced = append(v.Unfenced, id)
			}
		}
		crashed, v.Retired, v.Previous = !v.Retired, false, object.ClientID{}
		if s.saved.record, s.saved.value, s.unfenced = record, v, v.Unfenced; len(v.Unfenced) > 0 {
			s.fenced = make(chan struct{})
		}
		if v.Period > 0 {
			l := &Lease{session: v.ID, period: v.Period}
			l.renewedAt.Store(int64(min(v.RenewedAt, s.Now())))
			s.lease.Store(l)
			s.opened.Notify()
		}
	}
	s.save(nil)
	return crashed
}

// Retire leaves the session to a successor. No mutation may be in flight.
func (s *Session) Retire() { s.save(func(v *journal.Session) { v.Retired = true }) }

// RunFence returns once no request of a crashed worker can take effect, or ctx has ended. The cluster
// then forgets the results of those requests. Call EndFence afterwards.
func (s *Session) RunFence(ctx context.Context) {
	var warned sync.Once
	for _, id := range s.unfenced {
		for err := s.fence(ctx, id); err != nil; err = s.fence(ctx, id) {
			if wait.Sleep(ctx, fenceRetry) != nil {
				return
			}
			warned.Do(func() { s.Log.Warn("changes wait until the cluster has fenced the crashed process", "error", err) })
		}
	}
}

// EndFence lets the changes pass that wait for the fence. If refusal is not nil, they fail with that, and so
// do all later ones.
func (s *Session) EndFence(refusal error) {
	if s.fenced != nil {
		s.refusal = refusal
		s.save(func(v *journal.Session) { v.Unfenced = nil })
		close(s.fenced)
	}
}

func (s *Session) fence(ctx context.Context, id object.ClientID) error {
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	return s.Backend.(Resumer).FenceSession(ctx, id, s.Journal.Base())
}

// AwaitFence waits for EndFence.
func (s *Session) AwaitFence(ctx context.Context) error {
	if s.fenced == nil {
		return nil
	}
	select {
	case <-s.fenced:
		return s.refusal
	default: // waiting for ctx would start its timers
	}
	select {
	case <-s.fenced:
		return s.refusal
	case <-ctx.Done():
		cause := context.Cause(ctx)
		return object.Errorf(object.KindOf(cause), "the cluster has not fenced the mount's crashed process: %w", cause)
	}
}
