// Package session keeps what the cluster has promised this client: the lease of its file locks, the
// recalls of cached locks, and its open-file references.
package session

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrLocksLost fails what depended on a session that has ended.
var ErrLocksLost = object.Errorf(object.KindSessionEnded,
	"the mount's session expired and its locks were released; reopen the file, lock it again and check its content")

// Lease is the client lease of one session. The session's file locks last as long as it does.
type Lease struct {
	session   object.ClientID
	period    time.Duration // after this long without a renewal, the cluster may free the locks
	renewedAt atomic.Int64  // when the last successful renewal was sent, by Options.Now
	over      atomic.Bool   // the locks are lost or released
	// unsure is set while the lease is too old and has locks, and closed when that ends. Changes need
	// Session.Fence.
	unsure   atomic.Pointer[chan struct{}]
	unsureAt atomic.Int64 // when that was last set, by Options.Now
}

// fresh reports whether the cluster is sure to have the locks. The last third of the period is the
// margin for clock drift and for invalidating the kernel's pages.
func (l *Lease) fresh(now time.Duration) bool {
	return int64(now)-l.renewedAt.Load() < int64(l.period*2/3)
}

// Over reports whether the session has ended, or was given up.
func (l *Lease) Over() bool { return l.over.Load() }

// wake ends the state of being unsure, and reports whether the lease was in it. The caller holds
// Session.Fence.
func (l *Lease) wake() bool {
	waiters := l.unsure.Swap(nil)
	if waiters != nil {
		close(*waiters)
	}
	return waiters != nil
}

// Options configure a Session. All are required.
type Options struct {
	Backend Backend
	Log     *slog.Logger
	Now     func() time.Duration // SinceBoot, or a simulated clock
	Journal *journal.Journal     // may be nil

	// Locked returns the files with locks that programs rely on. It is called with Fence held.
	Locked func() []object.InodeID
	// Unsure is called with those files when the client becomes unsure of their locks.
	Unsure func(locked []object.InodeID)
	// Revoke is called with Fence held when the session has ended, to discard what depended on it. lost
	// says that it had locks. The result is called without Fence, once the next session has begun.
	Revoke func(lost bool) (then func())
}

// Session registers the client's session with the cluster and renews its lease. "The session" in
// fs/DESIGN.md has its states. It is safe for concurrent use.
type Session struct {
	Options

	lease   atomic.Pointer[Lease] // nil while the session is not registered
	losses  atomic.Uint64         // sessions that have ended with locks
	opening chan struct{}         // semaphore: held during registration
	opened  wait.Signal           // there is a new lease

	// hasEnded reports whether the cluster has refused a change because the current session has ended.
	hasEnded func() bool

	saved    saved
	unfenced []object.ClientID // as inherited
	fenced   chan struct{}     // closed once those are fenced; nil if there are none
	refusal  error             // of EndFence; valid after fenced

	// Fence is read-locked while a request binds to the session, and write-locked while the session
	// changes its state or changes are discarded.
	Fence sync.RWMutex
}

// Backend is the part of the cluster that Session uses.
type Backend interface {
	Session() object.ClientID
	NewSession() error
	OpenLease(ctx context.Context) (time.Duration, error)
	RenewLease(ctx context.Context) (time.Duration, error)
	CloseLease(ctx context.Context) error
}

// EndNoticer is the part of api.Client that tells of the end of a session without a lease. A Backend
// that can lose responses needs it.
type EndNoticer interface{ SessionEnded() bool }

// BeginFunc returns the context of one request and the function that ends it.
type BeginFunc func() (context.Context, func())

// New returns an unregistered session.
func New(o Options) *Session {
	s := &Session{Options: o, opening: make(chan struct{}, 1), opened: wait.NewSignal(), hasEnded: func() bool { return false }}
	if b, ok := o.Backend.(EndNoticer); ok {
		s.hasEnded = b.SessionEnded
	}
	return s
}

// Peek returns the latest lease, or nil, without checking its age.
func (s *Session) Peek() *Lease { return s.lease.Load() }

// Current returns the lease if the client is sure of it, and otherwise nil. It notices a lease that
// has become too old.
func (s *Session) Current() *Lease {
	l := s.lease.Load()
	switch {
	case l == nil:
		s.tryLeaveEnded()
		return nil
	case l.unsure.Load() != nil:
		return nil
	case l.fresh(s.Now()) && !l.Over():
		return l
	}
	s.lapse(l)
	return nil
}

// Acquire returns a lease that the client is sure of. It waits while the client is unsure, and
// registers the session only if there is no lease.
func (s *Session) Acquire(ctx context.Context) (*Lease, error) {
	if l := s.Current(); l != nil {
		return l, nil
	}
	// The fence may have to wait for the next session, which cannot begin while opening is held.
	if err := s.AwaitFence(ctx); err != nil {
		return nil, err
	}
	select {
	case s.opening <- struct{}{}:
		defer func() { <-s.opening }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for {
		if l, err := s.awaitSure(ctx); l != nil || err != nil {
			return l, err
		}
		l := &Lease{session: s.Backend.Session()}
		l.renewedAt.Store(int64(s.Now()))
		var err error
		if l.period, err = s.Backend.OpenLease(ctx); object.IsKind(err, object.KindSessionEnded) {
			err = s.leaveUnregistered(l)
		} else if err == nil {
			s.lease.Store(l)
			s.opened.Notify()
		}
		if s.save(nil); err != nil {
			return nil, err
		}
	}
}

// While calls do, unless l has ended, and keeps l from ending meanwhile.
func (s *Session) While(l *Lease, do func()) bool {
	s.Fence.RLock()
	defer s.Fence.RUnlock()
	if l.over.Load() {
		return false
	}
	do()
	return true
}

// Run renews each lease until ctx ends, or the cluster says that its session has ended.
func (s *Session) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.opened:
		}
		if l := s.lease.Load(); l != nil {
			s.keepAlive(ctx, l)
		}
	}
}

// keepAlive checks the clock more often than it renews, because the locks may be gone when the
// machine resumes from suspension.
func (s *Session) keepAlive(ctx context.Context, l *Lease) {
	tick := time.NewTicker(max(l.period/30, time.Millisecond))
	defer tick.Stop()
	renewing := make(chan struct{}, 1)
	for !l.Over() { // it checks first, since a successor may not live for a tick
		if s.Current(); !l.Over() && int64(s.Now())-l.renewedAt.Load() >= int64(l.period/6) {
			select {
			case renewing <- struct{}{}:
				go func() {
					defer func() { <-renewing }()
					s.renew(ctx, l)
				}()
			default: // the previous attempt is still running
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// renew sends one renewal. The lease counts from before the request.
func (s *Session) renew(ctx context.Context, l *Lease) {
	ctx, done := context.WithTimeout(ctx, l.period/3)
	defer done()
	sent := int64(s.Now())
	_, err := s.Backend.RenewLease(ctx)
	switch {
	case l.Over():
	// Another user of the backend may have replaced the session. Nobody renews this one then.
	case s.Backend.Session() != l.session, object.IsKind(err, object.KindSessionEnded), object.IsKind(err, object.KindPrecondition):
		s.Expire(l)
	case err == nil:
		l.renewedAt.Store(sent)
		s.save(nil)
		s.confirm(l)
	default:
		s.Log.Warn("cannot renew the mount's session", "error", err)
	}
}

// Expire ends a lease whose session the cluster has ended, and continues under a new session. Only
// the first call for a lease has an effect.
func (s *Session) Expire(l *Lease) {
	s.Fence.Lock()
	then := func() {}
	if s.lease.Load() == l {
		then = s.replace(l, len(s.Locked()) > 0)
	}
	s.Fence.Unlock()
	then()
}

// replace begins the next session. lost says that l had locks. The caller holds Fence, and calls the
// result without it.
func (s *Session) replace(l *Lease, lost bool) (then func()) {
	l.over.Store(true)
	if lost {
		s.losses.Add(1)
	}
	revoked := s.Revoke(lost)
	var err error
	if s.Backend.Session() == l.session {
		err = s.Backend.NewSession()
	}
	s.lease.Store(nil)
	s.save(nil)
	l.wake()
	return func() {
		if revoked(); err != nil {
			s.Log.Error("cannot start a new client session", "error", err)
		}
	}
}

// Close ends the session at unmount, so that its locks are freed before the lease expires. No
// mutation may be in flight.
func (s *Session) Close(begin BeginFunc) {
	s.Fence.Lock()
	l := s.lease.Swap(nil)
	if l != nil {
		l.over.Store(true)
		l.wake()
	}
	s.Fence.Unlock()
	if l == nil {
		return
	}
	ctx, done := begin()
	defer done()
	if err := s.Backend.CloseLease(ctx); err != nil {
		s.Log.Warn("cannot close the mount's session; its locks go to whoever asks once the client lease has lapsed", "error", err)
	}
	if err := s.Backend.NewSession(); err != nil { // the backend may outlive the client
		s.Log.Warn("cannot start a new client session", "error", err)
	}
}
