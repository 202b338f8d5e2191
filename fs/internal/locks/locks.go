// Package locks takes and releases flock, fcntl and OFD locks at the cluster. See "Locks" in
// fs/DESIGN.md.
package locks

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// lockTries bounds how often a request restarts because its session ended or the conflicting
	// lock was being released by this client.
	lockTries = 8
	// lockRetry is the delay between attempts to resolve a request.
	lockRetry = 250 * time.Millisecond
	// lockResolveWait bounds how long a program waits for an indeterminate request to be resolved.
	// Resolution then continues in the background.
	lockResolveWait = 5 * time.Second
	// cancelWait replaces it for a program that has stopped waiting.
	cancelWait = time.Second
	// ReleaseDelay is the longest expected time from the last close(2) to its release. Only a very
	// busy machine comes near it.
	ReleaseDelay = 500 * time.Millisecond
)

// Options configure a Manager.
type Options struct {
	// Pipeline orders requests after the queued calls. Backend sends those that need no order.
	Pipeline *pipeline.Pipeline
	Backend  cluster.Locker
	Ops      *op.Runner
	Session  *session.Session
	Writer   *content.Writer
	Log      *slog.Logger
	Journal  *journal.Journal // may be nil
	// Recalls is nil if no locks are cached. Cover then goes unused; it makes the attributes of a
	// file cheap to read.
	Recalls *session.Recalls
	Cover   func(context.Context, object.InodeID)
	// NameOf returns a file's name, or nil. PathOf returns its path for the log.
	NameOf func(object.InodeID) *object.Spot
	PathOf func(object.InodeID) string
	// Revalidate makes reads under a new lock see what the previous owner wrote.
	Revalidate func(context.Context, *content.File) error
}

// Manager is safe for concurrent use.
type Manager struct {
	Options
	mu    sync.Mutex // guards files; taken before file.mu
	files map[*content.File]*file
	// inDoubt has the files as they were inherited, if they need a repair. That may outlast their close.
	inDoubt map[object.InodeID][]*file
	// refusals limits the log of refused locks, since programs repeat their requests.
	refusals rate.Sometimes
}

// New returns a Manager without locks.
func New(o Options) *Manager {
	return &Manager{Options: o, files: map[*content.File]*file{}, refusals: rate.Sometimes{Interval: 10 * time.Second}}
}

// requester begins lock requests.
type requester interface {
	Locking(ino object.InodeID, l object.Lock) cluster.Locking
}

// Test returns a lock that conflicts with l, or nil. The PID of another client's lock is 0.
func (m *Manager) Test(by context.Context, ch *content.Handle, l object.Lock) (*object.Lock, error) {
	if err := m.Writer.Check(ch); err != nil {
		return nil, err
	}
	ctx, done := m.Ops.BeginNow(by)
	defer done()
	fl := m.fileOf(ch.File, true)
	o, err := m.Pipeline.TestLock(ctx, fl.ino, l)
	for try := 1; try < lockTries && err == nil && o != nil && m.isReleasing(ctx, fl, o); try++ {
		if err = fl.awaitLockOps(ctx, o.Owner); err == nil {
			o, err = m.Pipeline.TestLock(ctx, fl.ino, l)
		}
	}
	if o != nil && o.Session != m.Backend.Session() {
		o.PID = 0
	}
	return o, err
}

// Lock takes a lock. If waiting is nil, it fails with EAGAIN while another lock conflicts.
// Otherwise it waits for that, without a deadline, until waiting ends.
func (m *Manager) Lock(by context.Context, ch *content.Handle, l object.Lock, waiting context.Context) error {
	if err := m.Writer.Check(ch); err != nil {
		return err
	}
	h := m.handleOf(ch, true)
	had := h.file.holdsLock(l)
	if had && !l.Exclusive { // a downgrade lets other clients read
		if err := m.flushGuarded(by, ch.File); err != nil {
			return err
		}
	}
	begin, caller := m.Ops.BeginNow, by
	if waiting != nil {
		begin, caller = m.Ops.Wait, waiting
	}
	ctx, done := begin(caller)
	defer done()
	switch granted, err := m.lock(ctx, h, l, waiting != nil); {
	case err != nil:
		m.logRefusal(h.file, err)
		return err
	case !granted:
		return syscall.EAGAIN
	}
	var err error
	if waiting != nil && !l.Exclusive && !had {
		err = m.recheckDatabase(ctx, h.file, l)
		m.logRefusal(h.file, err)
	}
	if err == nil {
		err = m.confirmGrant(by, ch)
	}
	switch {
	case err != nil && had: // it has merged with a lock that the program relies on
		ch.MarkLost()
	case err != nil:
		releaseAsync(h.file, l, m.release)
	}
	return err
}

// logRefusal explains an ENOLCK, and ignores other outcomes.
func (m *Manager) logRefusal(fl *file, err error) {
	if object.IsKind(err, object.KindNoLocks) {
		m.refusals.Do(func() {
			m.Log.Warn("a program's lock was refused with ENOLCK", "path", m.PathOf(fl.ino), "error", err)
		})
	}
}

// confirmGrant makes a lock usable that has just been granted. The response may have taken long.
func (m *Manager) confirmGrant(by context.Context, ch *content.Handle) error {
	if err := m.Revalidate(by, ch.File); err != nil {
		return err
	}
	if m.Session.Current() == nil {
		ctx, done := m.Ops.BeginNow(by)
		defer done()
		if err := sendgate.Pass(ctx); err != nil {
			return err
		}
	}
	return m.Writer.Check(ch)
}

// ConfirmRead returns nil once the locks of a handle's file, if it has any, are known to have been in
// force until now. Call it after a read, with the context of that.
func (m *Manager) ConfirmRead(ctx context.Context, ch *content.Handle) error {
	if m.isUnsureOf(ch.File) {
		if err := sendgate.Pass(ctx); err != nil {
			return err
		}
	}
	return m.Writer.CheckRead(ch)
}

// BeforeWrite gives a write to a locked file the chance to fail, rather than be buffered and dropped.
func (m *Manager) BeforeWrite(by context.Context, ch *content.Handle) {
	if m.isUnsureOf(ch.File) {
		m.Session.AwaitBriefly(by)
	}
}

// isUnsureOf reports whether a file relies on locks that the client is unsure of.
func (m *Manager) isUnsureOf(cf *content.File) bool {
	if m.Session.Current() != nil || m.Session.Peek() == nil {
		return false
	}
	return slices.Contains(m.Locked(), cf.ID)
}

// lock takes a lock. granted is false if the request does not block and another lock conflicts.
func (m *Manager) lock(ctx context.Context, h *handle, l object.Lock, block bool) (granted bool, err error) {
	for _, inherited := range m.inDoubt[h.file.ino] {
		if err := inherited.awaitLockOps(ctx, l.Owner); err != nil {
			return false, err
		}
	}
	defer m.beginLockCall(h.file, l)()
	for range lockTries {
		if err := h.file.awaitLockOps(ctx, l.Owner); err != nil {
			return false, err
		}
		var conflict *object.Lock
		granted, conflict, err = m.attempt(ctx, h, l, block)
		switch {
		case object.IsKind(err, object.KindSessionEnded):
			if lost := m.Writer.Check(h.content); lost != nil {
				return false, lost
			}
			continue // the program lost nothing, so retry under the next session
		case err != nil || granted || conflict == nil:
			return granted, err
		case !m.isReleasing(ctx, h.file, conflict):
			return false, nil
		}
		if err := h.file.awaitLockOps(ctx, conflict.Owner); err != nil {
			return false, err
		}
	}
	return granted, err
}

// attempt takes a lock from the cache or from the cluster, once.
func (m *Manager) attempt(ctx context.Context, h *handle, l object.Lock, block bool) (granted bool, conflict *object.Lock, err error) {
	leave, err := m.enterDatabase(ctx, h.file, l)
	if err != nil {
		return false, nil, err
	}
	defer leave()
	if granted, err = m.lockCached(ctx, h, l); granted || err != nil {
		return granted, nil, err
	}
	return m.requestLock(ctx, h, l, block)
}

// isReleasing reports whether this client is releasing l: close(2) has returned, but its RELEASE is
// late. A later call, such as a second flock -n, must find the lock free.
func (m *Manager) isReleasing(ctx context.Context, fl *file, l *object.Lock) bool {
	return l.Session == m.Backend.Session() && (fl.isUnlocking(*l) || m.awaitClose(ctx, fl, l.Owner))
}

// awaitClose reports whether the handle that holds owner's lock is being released. If one of its
// descriptors was just closed, it waits to see whether that was the last.
func (m *Manager) awaitClose(ctx context.Context, fl *file, owner uint64) bool {
	h := fl.lockedBy(owner)
	if h == nil {
		return true
	}
	left := ReleaseDelay - time.Since(time.Unix(0, h.flushed.Load()))
	if left <= 0 {
		return false
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-h.released:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// requestLock sends one request under one session. KindSessionEnded means that the session has
// ended.
func (m *Manager) requestLock(ctx context.Context, h *handle, l object.Lock, block bool) (granted bool, conflict *object.Lock, err error) {
	ls, err := m.Session.Acquire(ctx)
	if err != nil {
		return false, nil, err
	}
	if err := m.Writer.Check(h.content); err != nil { // its other locks were lost during the wait
		return false, nil, err
	}
	ctx = sendgate.With(ctx, m.Session.Gate()) // the call may have begun under an earlier session
	defer h.file.doubt(l)()
	request := m.beginLocking(ls, m.Pipeline, h.file.ino, l)
	if request == nil {
		return false, nil, session.ErrLocksLost
	}
	if !block {
		granted, conflict, err = request.Try(ctx)
	}
	for block && !granted && err == nil {
		granted, err = request.Wait(ctx)
	}
	if err != nil && !isRefusal(err) { // it may have been granted, or still be in flight
		limit := lockResolveWait
		if ctx.Err() != nil { // the program has waited long enough
			limit = cancelWait
		}
		short, done := context.WithTimeout(m.Ops.Context, limit)
		was, unknown := request.Cancel(short)
		done()
		switch {
		case unknown == nil && was:
			granted, err = true, nil
		case unknown != nil && !isRefusal(unknown):
			m.abandon(h, ls, request, l)
			return false, nil, err
		}
	}
	request.Done()
	if conflict != nil {
		h.file.pauseCaching()
	}
	switch {
	case object.IsKind(err, object.KindSessionEnded), object.IsKind(err, object.KindPrecondition):
		m.Session.Expire(ls)
		return false, nil, session.ErrLocksLost
	case granted && !m.Session.While(ls, func() { h.addLock(l) }):
		return false, nil, session.ErrLocksLost
	case !granted && l.Class == object.LockFlock && (err == nil || object.IsKind(err, object.KindCanceled)):
		// As on Linux, converting a flock releases the old lock even if the new one fails.
		h.file.forgetLock(l)
	}
	return granted, conflict, err
}

// isRefusal reports whether err is a definite outcome, which needs no resolving.
func isRefusal(err error) bool {
	switch object.KindOf(err) {
	case object.KindDeadlock, object.KindNoLocks, object.KindSessionEnded, object.KindPrecondition, object.KindStale,
		object.KindInvalid, object.KindPermission, object.KindUnauthenticated:
		return true
	}
	return false
}

// abandon resolves, in the background, a request whose program got an error. If the lock was
// granted after all, it is released.
func (m *Manager) abandon(h *handle, ls *session.Lease, request cluster.Locking, l object.Lock) {
	wait, done := h.file.enqueueLockOp(l.Owner)
	resolved := h.file.note(&h.file.abandoned, l)
	go func() {
		defer done()
		defer resolved()
		defer request.Done()
		wait()
		stays := true
		if m.resolve(ls, request) && m.Session.While(ls, func() { stays = h.addLateLock(l) }) && !stays {
			_ = m.release(h.file, l) // splits no lock, so the limit on locks cannot refuse it
		}
	}()
}

// resolve cancels a request, retrying until the cluster responds or the session ends, and reports
// whether it had taken effect. It cannot take effect afterwards.
func (m *Manager) resolve(ls *session.Lease, request cluster.Locking) (happened bool) {
	for !ls.Over() {
		ctx, done := m.Ops.Background()
		happened, err := request.Cancel(ctx)
		done()
		if err == nil || isRefusal(err) {
			return happened && err == nil
		}
		if wait.Sleep(m.Ops.Context, lockRetry) != nil {
			return false
		}
	}
	return false
}

// beginLocking starts a lock request under l. It returns nil if l has ended.
func (m *Manager) beginLocking(l *session.Lease, b requester, ino object.InodeID, lock object.Lock) (request cluster.Locking) {
	m.Session.While(l, func() { request = b.Locking(ino, lock) })
	return request
}
