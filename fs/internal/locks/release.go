package locks

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Unlock flushes the file and then releases the owner's locks in a range. If the cluster refuses the
// flush, the locks stay. If it is away, Unlock fails, and both follow in the background.
func (m *Manager) Unlock(by context.Context, h *content.Handle, l object.Lock) error {
	fl := m.fileOf(h.File, false)
	if err := m.Writer.Check(h); err != nil || fl == nil {
		if fl != nil && fl.holdsLock(l) { // it has lost only data, which the next owner has to repair
			releaseAsync(fl, l, m.releaseDelivered)
		}
		return err
	}
	ctx, done := m.Ops.BeginNow(by)
	err := fl.awaitLockOps(ctx, l.Owner)
	if done(); err != nil || !fl.holdsLock(l) {
		return err
	}
	if err := m.flushGuarded(by, fl.content); err != nil {
		if cluster.IsOutage(err) {
			releaseAsync(fl, l, m.releaseDelivered)
		}
		return err
	}
	ctx, done = m.Ops.BeginNow(by)
	defer done()
	if cached, _ := m.unlockCached(ctx, fl, l); cached { // otherwise release goes on trying
		return m.afterUnlock(ctx, fl)
	}
	err = awaitUnlock(ctx, releaseAsync(fl, l, m.release))
	return cmp.Or(err, m.Writer.Check(h)) // the session may have ended first
}

// flushGuarded sends what must arrive before other clients may lock a file: its own changes, and those of
// overdue files, which its locks may guard.
func (m *Manager) flushGuarded(by context.Context, cf *content.File) error {
	defer m.Ops.Credit.Urge()()
	if err := m.Writer.Await(by, cf); err != nil {
		return err
	}
	return m.Writer.AwaitOverdue(by)
}

// deliverGuarded is flushGuarded, repeated for as long as the cluster is away.
func (m *Manager) deliverGuarded(cf *content.File) error {
	defer m.Ops.Credit.Urge()()
	err := m.Writer.Deliver(cf)
	m.Writer.DeliverOverdue()
	return err
}

// releaseDelivered is Unlock for a program that no longer waits.
func (m *Manager) releaseDelivered(fl *file, l object.Lock) error {
	if err := m.deliverGuarded(fl.content); err != nil {
		return err
	}
	return m.release(fl, l)
}

func awaitUnlock(ctx context.Context, result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// releaseAsync runs release in the background, so that the lock is released even if the program
// stops waiting.
func releaseAsync(fl *file, l object.Lock, release func(*file, object.Lock) error) <-chan error {
	result := make(chan error, 1)
	wait, done := fl.enqueueLockOp(l.Owner)
	go func() {
		defer done()
		wait()
		result <- release(fl, l)
	}()
	return result
}

// release releases the owner's locks in a range, retrying until that succeeds or the session ends.
// It fails with KindNoLocks if it would split a lock on a file that is at the limit.
func (m *Manager) release(fl *file, l object.Lock) error {
	defer m.afterUnlock(m.Ops.Context, fl) // fails only when the client ends
	fl.returnCache(l.Owner)
	var done func()
	ls := m.Session.Peek()
	if ls == nil || !m.Session.While(ls, func() { done = fl.beginUnlock(l) }) || done == nil {
		return nil
	}
	defer done()
	err := m.send(ls, m.Pipeline, fl.ino, l, sendUnlock)
	if err != nil {
		fl.restoreLock(l)
	}
	return err
}

// lockSender sends a request that cannot conflict.
type lockSender func(context.Context, cluster.Locking) error

func sendUnlock(ctx context.Context, request cluster.Locking) error { return request.Unlock(ctx) }

// send repeats a request until it takes effect, the cluster refuses it, or the session, the file or
// the client is gone. Only a refusal is an error.
func (m *Manager) send(ls *session.Lease, b requester, ino object.InodeID, l object.Lock, do lockSender) error {
	for {
		switch happened, err := m.sendOnce(ls, b, ino, l, do); {
		case happened, object.IsKind(err, object.KindSessionEnded), object.IsKind(err, object.KindStale):
			return nil
		case isRefusal(err):
			return err
		}
	}
}

// sendOnce sends a request and resolves its outcome. If it has not happened, it never will.
func (m *Manager) sendOnce(ls *session.Lease, b requester, ino object.InodeID, l object.Lock, do lockSender) (happened bool, err error) {
	request := m.beginLocking(ls, b, ino, l)
	if request == nil {
		return false, session.ErrLocksLost
	}
	defer request.Done()
	if m.Ops.Context.Err() != nil {
		return false, session.ErrLocksLost
	}
	ctx, done := m.Ops.Background()
	err = do(ctx, request)
	if done(); object.IsKind(err, object.KindSessionEnded) {
		m.Session.Expire(ls)
	}
	return err == nil || !isRefusal(err) && m.resolve(ls, request), err
}

// releaseAtClose is release for a close, which cannot keep the lock. It flushes first, even if the
// program was killed. If the cluster refuses that under a write lock, it drops the changes, which could
// otherwise overwrite the next owner's.
func (m *Manager) releaseAtClose(fl *file, l object.Lock) error {
	if !fl.holdsLock(l) {
		return nil
	}
	m.deliverOrDrop(fl, func() bool {
		return slices.ContainsFunc(fl.held, func(o object.Lock) bool { return o.Mine(&l) && o.Exclusive })
	})
	return m.release(fl, l)
}

// deliverOrDrop is deliverGuarded before a release that cannot fail. After a refusal it drops the file's changes
// if the lock was exclusive, since they could overwrite the next owner's. It calls wrote under fl.mu.
func (m *Manager) deliverOrDrop(fl *file, wrote func() bool) {
	err := m.deliverGuarded(fl.content)
	if err == nil {
		return
	}
	fl.mu.Lock()
	drops, lockers := wrote(), map[*content.Handle]bool{}
	for ch, h := range fl.handles {
		lockers[ch] = ch.Writable && len(h.owners) > 0
	}
	if fl.mu.Unlock(); drops {
		m.Writer.DropChanges(fl.content, err, func(h *content.Handle) bool { return lockers[h] })
	}
}

// IsLocked reports whether a program holds a lock on a file.
func (m *Manager) IsLocked(cf *content.File) bool {
	fl := m.fileOf(cf, false)
	if fl == nil {
		return false
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return len(fl.held) > 0
}

// IsDowngrade reports whether l makes an exclusive lock shared, and adds no range to those of its owner.
func (m *Manager) IsDowngrade(cf *content.File, l object.Lock) bool {
	fl := m.fileOf(cf, false)
	if fl == nil || l.Exclusive {
		return false
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	missing, lowers := []object.Lock{l}, false
	for _, o := range fl.held {
		if o.Mine(&l) && o.Meets(&l) {
			missing, _ = object.WithoutLock(missing, &o)
			lowers = lowers || o.Exclusive
		}
	}
	return lowers && len(missing) == 0
}

// Close releases an owner's POSIX locks when it closes any descriptor of the file.
func (m *Manager) Close(by context.Context, ch *content.Handle, owner uint64) error {
	fl := m.fileOf(ch.File, false)
	if fl == nil {
		return nil
	}
	fl.mu.Lock()
	none, h := len(fl.held) == 0 && len(fl.pending) == 0, fl.handles[ch]
	if h != nil && h.owners != nil {
		delete(h.owners, owner) // its later locks belong to another descriptor
		fl.save()
		defer func() { h.flushed.Store(time.Now().UnixNano()) }()
	}
	if fl.mu.Unlock(); none {
		return nil
	}
	ctx, stop := m.Ops.Wait(by)
	defer stop()
	return m.awaitRelease(ctx, releaseAsync(fl, wholeFile(object.LockPOSIX, owner), m.releaseAtClose))
}

// awaitRelease is awaitUnlock for a close. A release lasts as long as an outage, so this leaves it to
// the background once the cluster has accepted no data for an operation's timeout.
func (m *Manager) awaitRelease(ctx context.Context, result <-chan error) error {
	for since := time.Now(); ; {
		left := m.Ops.Timeout - m.Writer.Stalled(since)
		if left <= 0 {
			return nil
		}
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(left):
		}
	}
}

// Release ends a handle: it flushes the file, and then releases the handle's flock and OFD locks. A
// frontend does not name OFD owners then, so the handle remembers them. Meanwhile local requests see
// the locks as being released.
func (m *Manager) Release(ch *content.Handle) {
	h := m.handleOf(ch, false)
	release := func(detach func()) {
		if h == nil {
			m.Writer.Release(ch, func() {})
		} else {
			m.releaseHandle(h, detach)
		}
		m.forgetIfClosed(ch.File)
	}
	if h == nil && !ch.File.State().Dirty { // it sends nothing
		release(nil)
		return
	}
	result := make(chan error)
	detach := sync.OnceFunc(func() { close(result) })
	go func() {
		defer detach()
		release(detach)
	}()
	_ = m.awaitRelease(m.Ops.Context, result) // fails only when the client ends
}

// releaseHandle is Release for a handle that has asked for a lock. It calls detach if the handle has to stay
// until another file is closed or stored.
func (m *Manager) releaseHandle(h *handle, detach func()) {
	ch := h.content
	fl, owners := h.file, h.lockOwners()
	waits, dones := make([]func(), len(owners)), make([]func(), len(owners))
	for i, o := range owners {
		waits[i], dones[i] = fl.enqueueLockOp(o)
	}
	fl.mu.Lock()
	delete(fl.handles, ch)
	fl.mu.Unlock()
	close(h.released)
	if m.IsLocked(ch.File) {
		defer m.Ops.Credit.Urge()()
	}
	m.Writer.Release(ch, func() {
		for i, o := range owners {
			waits[i]()
			for _, class := range []object.LockClass{object.LockFlock, object.LockPOSIX} {
				if err := m.releaseAtClose(fl, wholeFile(class, o)); err != nil {
					m.Log.Error("a closed file stays locked until the mount ends", "inode", fl.ino, "error", err)
				}
			}
			dones[i]()
		}
		fl.mu.Lock()
		c := fl.cache
		if fl.mu.Unlock(); c != nil {
			fl.returnCache(c.scope.Owner)
		}
		m.afterClose(fl, detach) // a late release would end the locks of the file's next open
	})
}
