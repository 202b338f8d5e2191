package session

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// endedBackend has a first session that the cluster may end. Its registrations hang, and then fail.
type endedBackend struct {
	Backend
	sessions atomic.Int32 // begun after the first
	refused  atomic.Bool
	giveUp   chan struct{}
}

func (b *endedBackend) Session() object.ClientID { return object.ClientID{1, byte(b.sessions.Load())} }
func (b *endedBackend) SessionEnded() bool       { return b.refused.Load() && b.sessions.Load() == 0 }

func (b *endedBackend) NewSession() error {
	b.sessions.Add(1)
	return nil
}

func (b *endedBackend) OpenLease(context.Context) (time.Duration, error) {
	<-b.giveUp
	return 0, &object.Error{Kind: object.KindUnavailable}
}

func newSession(b Backend) *Session {
	return New(Options{Backend: b, Log: slog.New(slog.DiscardHandler),
		Now:    func() time.Duration { return time.Hour },
		Revoke: func(bool) func() { return func() {} }})
}

// A refused flush is sent only once more, so it needs the next session by then.
func TestSuspectLeavesAnEndedSessionDespiteARegistration(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := &endedBackend{giveUp: make(chan struct{})}
		s := newSession(b)
		go func() { _, _ = s.Acquire(t.Context()) }() // it fails with the registration
		synctest.Wait()
		b.refused.Store(true)
		begun := make(chan int32, 1)
		go func() {
			s.Suspect()
			begun <- b.sessions.Load()
		}()
		synctest.Wait()
		close(b.giveUp)
		if got := <-begun; got != 1 {
			t.Errorf("%d sessions have begun when Suspect returns, want 1", got)
		}
	})
}

// The fence waits for the calls that a crashed worker has queued, and those need the next session.
func TestLockThatAwaitsTheFenceLetsTheClientLeaveAnEndedSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := &endedBackend{}
		s := newSession(b)
		s.fenced = make(chan struct{})
		go func() { _, _ = s.Acquire(t.Context()) }() // it ends with the test
		synctest.Wait()
		b.refused.Store(true)
		if s.Current(); b.sessions.Load() != 1 {
			t.Error("the client keeps the ended session")
		}
	})
}

// evictedBackend refuses to register its first session.
type evictedBackend struct{ endedBackend }

func (b *evictedBackend) OpenLease(context.Context) (time.Duration, error) {
	if b.sessions.Load() == 0 {
		return 0, &object.Error{Kind: object.KindSessionEnded}
	}
	return time.Minute, nil
}

// Revoke moves the open-file references to the next session.
func TestRefusedRegistrationRevokesItsSession(t *testing.T) {
	b := &evictedBackend{}
	s, first := newSession(b), b.Session()
	var revoked object.ClientID
	s.Revoke = func(lost bool) func() {
		if revoked = b.Session(); lost {
			t.Error("a session without locks has lost some")
		}
		return func() {}
	}
	if l, err := s.Acquire(t.Context()); err != nil || l.session == first || revoked != first {
		t.Errorf("the lease is %+v, and session %s was revoked: %v", l, revoked, err)
	}
}
