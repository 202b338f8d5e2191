// Package session keeps what the cluster has promised this client: the lease of its file locks, the
// recalls of cached locks, and its open-file references.
package session

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrLocksLost fails what depended on a session that has ended.
var ErrLocksLost = object.Errorf(object.KindSessionEnded,
	"the mount's session expired and its locks were released; reopen the file, lock it again and check its content")

// Lease is the client lease of one session. The session's file locks last as long as it does.
type Lease struct {
	period    time.Duration // after this long without a renewal, the cluster frees the locks
	renewedAt atomic.Int64  // when the last successful renewal was sent, by Session.now
	over      atomic.Bool   // the locks are lost or released
}

// valid reports whether the locks can be relied on. The last third of the period is the margin for
// clock drift and for invalidating the kernel's pages.
func (l *Lease) valid(now time.Duration) bool {
	return !l.over.Load() && int64(now)-l.renewedAt.Load() < int64(l.period*2/3)
}

// SinceBoot reads a clock that counts suspension.
func SinceBoot() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // cannot fail for a valid clock
	return time.Duration(ts.Nano())
}

// Session registers the client's session with the cluster and renews its lease. It is safe for
// concurrent use.
type Session struct {
	backend Backend
	log     *slog.Logger
	now     func() time.Duration // SinceBoot, or a simulated clock
	revoke  func() (locks int, files []object.InodeID)
	revoked func(files []object.InodeID)

	lease   atomic.Pointer[Lease] // nil while the session is not registered
	opening chan struct{}         // semaphore: held during registration
	opened  wait.Signal           // there is a new lease

	// Fence is read-locked while a request binds to the session, and write-locked while the session
	// is replaced or changes are discarded.
	Fence sync.RWMutex
}

// Backend is the part of the cluster that Session uses.
type Backend interface {
	NewSession() error
	OpenLease(ctx context.Context) (time.Duration, error)
	RenewLease(ctx context.Context) (time.Duration, error)
	CloseLease(ctx context.Context) error
}

// BeginFunc returns the context of one request and the function that ends it.
type BeginFunc func() (context.Context, func())

// New returns an unregistered session. When a lease expires, it calls revoke with Fence held
// to discard what depended on the lease, and then revoked without it.
func New(b Backend, log *slog.Logger, now func() time.Duration, revoke func() (int, []object.InodeID), revoked func([]object.InodeID)) *Session {
	return &Session{backend: b, log: log, now: now, revoke: revoke, revoked: revoked,
		opening: make(chan struct{}, 1), opened: wait.NewSignal()}
}

// Peek returns the latest lease, or nil, without checking its age.
func (s *Session) Peek() *Lease { return s.lease.Load() }

// Over reports whether the lease has expired or was closed.
func (l *Lease) Over() bool { return l.over.Load() }

// Current returns the valid lease, or nil. It expires a lease that is too old.
func (s *Session) Current() *Lease {
	l := s.lease.Load()
	if l == nil || l.valid(s.now()) {
		return l
	}
	s.Expire(l)
	return nil
}

// Acquire is Current, but registers the session if there is no lease.
func (s *Session) Acquire(ctx context.Context) (*Lease, error) {
	if l := s.Current(); l != nil {
		return l, nil
	}
	select {
	case s.opening <- struct{}{}:
		defer func() { <-s.opening }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for {
		if l := s.Current(); l != nil {
			return l, nil
		}
		l := &Lease{}
		l.renewedAt.Store(int64(s.now()))
		var err error
		if l.period, err = s.backend.OpenLease(ctx); object.IsKind(err, object.KindSessionEnded) {
			err = s.backend.NewSession()
		} else if err == nil {
			s.lease.Store(l)
			s.opened.Notify()
		}
		if err != nil {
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

// Run renews each lease until ctx ends, and expires it if renewals fail for too long.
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
	for s.Current() == l {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if int64(s.now())-l.renewedAt.Load() < int64(l.period/6) {
			continue
		}
		select {
		case renewing <- struct{}{}:
			go func() {
				defer func() { <-renewing }()
				s.renew(ctx, l)
			}()
		default: // the previous attempt is still running
		}
	}
}

// renew sends one renewal. The lease counts from before the request.
func (s *Session) renew(ctx context.Context, l *Lease) {
	ctx, done := context.WithTimeout(ctx, l.period/3)
	defer done()
	sent := int64(s.now())
	_, err := s.backend.RenewLease(ctx)
	switch {
	case err == nil:
		l.renewedAt.Store(sent)
	case object.IsKind(err, object.KindSessionEnded), object.IsKind(err, object.KindPrecondition):
		s.Expire(l)
	default:
		s.log.Warn("cannot renew the mount's session; its locks will be lost if this persists", "error", err)
	}
}

// Expire ends a lease whose locks other clients may hold by now, and continues under a new session.
// Only the first call for a lease has an effect.
func (s *Session) Expire(l *Lease) {
	s.Fence.Lock()
	if s.lease.Load() != l {
		s.Fence.Unlock()
		return
	}
	l.over.Store(true)
	locks, files := s.revoke()
	err := s.backend.NewSession()
	s.lease.Store(nil)
	s.Fence.Unlock()
	s.revoked(files)
	s.log.Error("the mount's session expired: its locks are lost and unflushed changes were dropped; programs get EIO until they reopen their files",
		"locks", locks, "files", len(files), "error", err)
}

// Close ends the session at unmount, so that its locks are freed before the lease expires. No
// mutation may be in flight.
func (s *Session) Close(begin BeginFunc) {
	s.Fence.Lock()
	l := s.lease.Swap(nil)
	if l != nil {
		l.over.Store(true)
	}
	s.Fence.Unlock()
	if l == nil {
		return
	}
	ctx, done := begin()
	defer done()
	if err := s.backend.CloseLease(ctx); err != nil {
		s.log.Warn("cannot close the mount's session; its locks will be released when the client lease expires", "error", err)
	}
	if err := s.backend.NewSession(); err != nil { // the backend may outlive the client
		s.log.Warn("cannot start a new client session", "error", err)
	}
}
