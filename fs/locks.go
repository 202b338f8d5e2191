package fs

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// flock, fcntl and OFD locks, which are the cluster's; DESIGN.md has the protocol.

const (
	// lockTries bounds how often one request begins anew, because the session ended
	// under it or what was in its way was being given up here.
	lockTries = 8
	// lockPause is between two attempts to learn what came of a request.
	lockPause = 250 * time.Millisecond
	// lockSettle is how long a program waits at most for what came of its request, when
	// that had no answer; it goes on without it.
	lockSettle = 5 * time.Second
	// releaseTime is how long after a close(2) the kernel tells, at the latest, that it was
	// the last one of its open file. It takes that long on a machine that is very busy only.
	releaseTime = 500 * time.Millisecond
)

// lockOf is the kernel's lock.
func lockOf(in *fuse.LkIn) object.Lock {
	if in.LkFlags&fuse.FUSE_LK_FLOCK != 0 {
		l := whole(object.LockFlock, in.Owner)
		l.Exclusive, l.PID = in.Lk.Typ == syscall.F_WRLCK, in.Lk.Pid
		return l
	}
	return object.Lock{Class: object.LockPOSIX, Owner: in.Owner, Exclusive: in.Lk.Typ == syscall.F_WRLCK,
		First: int64(in.Lk.Start), Last: int64(in.Lk.End), PID: in.Lk.Pid}
}

// GetLk names a lock in the way of one that is not taken.
func (f *filesystem) GetLk(cancel <-chan struct{}, in *fuse.LkIn, out *fuse.LkOut) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.Status(syscall.EBADF)
	}
	if err := f.intact(h); err != nil {
		return status(err)
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	o, err := f.b.TestLock(ctx, h.f.ino, lockOf(in))
	for try := 1; try < lockTries && err == nil && o != nil && f.departs(ctx, h.f, o); try++ {
		if err = h.f.settled(ctx, o.Owner); err == nil {
			o, err = f.b.TestLock(ctx, h.f.ino, lockOf(in))
		}
	}
	switch {
	case err != nil:
		return statusOfInode(err)
	case o == nil:
		out.Lk = fuse.FileLock{Typ: syscall.F_UNLCK}
		return fuse.OK
	}
	out.Lk = fuse.FileLock{Start: uint64(o.First), End: uint64(o.Last), Typ: syscall.F_RDLCK}
	if o.Exclusive {
		out.Lk.Typ = syscall.F_WRLCK
	}
	if o.Session == f.b.Session() { // a process of another machine has no number here
		out.Lk.Pid = o.PID
	}
	return fuse.OK
}

// SetLk takes or gives up a lock, and does not wait for others.
func (f *filesystem) SetLk(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return f.setLock(cancel, in, false)
}

// SetLkw waits until others have given up what is in the way, or a signal comes.
func (f *filesystem) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return f.setLock(cancel, in, true)
}

func (f *filesystem) setLock(cancel <-chan struct{}, in *fuse.LkIn, wait bool) fuse.Status {
	h := f.handles.file(in.Fh)
	if h == nil {
		return fuse.Status(syscall.EBADF)
	}
	if err := f.intact(h); err != nil {
		return status(err)
	}
	l := lockOf(in)
	if in.Lk.Typ == syscall.F_UNLCK {
		return statusOfInode(f.unlock(caller{cancel, in.Pid}, h.f, l))
	}
	had := h.f.has(l)
	if had && !l.Exclusive { // a write lock may become a read lock: others read then
		if err := f.flushInode(caller{cancel, in.Pid}, h.f.ino); err != nil {
			return statusOfInode(err)
		}
	}
	begin := f.begin
	if wait {
		begin = f.untilSignal
	}
	ctx, done := begin(caller{cancel, in.Pid})
	defer done()
	granted, err := f.lock(ctx, h, l, wait)
	if err == nil && granted {
		err = f.refresh(caller{cancel, in.Pid}, h.f)
		switch {
		case err != nil && had: // what the program relies on is a part of this lock now
			h.locks.lost.Store(true)
		case err != nil:
			giveUpSoon(h.f, l, f.giveUp)
		}
	}
	if err == nil && !granted {
		return fuse.Status(syscall.EAGAIN)
	}
	return statusOfInode(err)
}

// untilSignal makes the context of a wait that a program asked for: it has no deadline,
// and a signal ends it at once.
func (f *filesystem) untilSignal(by caller) (context.Context, func()) {
	ctx, stop := context.WithCancelCause(f.ctx)
	go func() {
		select {
		case <-by.interrupted:
			stop(errInterrupted)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { stop(nil) }
}

// lock takes a lock. Not granted: it did not wait, and another one is in the way.
func (f *filesystem) lock(ctx context.Context, h *handle, l object.Lock, wait bool) (granted bool, err error) {
	for range lockTries {
		if err := h.f.settled(ctx, l.Owner); err != nil {
			return false, err
		}
		var conflict *object.Lock
		granted, conflict, err = f.askLock(ctx, h, l, wait)
		switch {
		case object.IsKind(err, object.KindSessionEnded):
			if lost := f.intact(h); lost != nil {
				return false, lost
			}
			continue // the program had nothing that was lost: it gets this lock under the next session
		case err != nil || granted || conflict == nil:
			return granted, err
		case !f.departs(ctx, h.f, conflict):
			return false, nil
		}
		if err := h.f.settled(ctx, conflict.Owner); err != nil {
			return false, err
		}
	}
	return granted, err
}

// departs reports whether a lock is on its way out here: its close(2) has returned, though the kernel tells
// us only now. What follows in program order must find it free.
func (f *filesystem) departs(ctx context.Context, fl *file, l *object.Lock) bool {
	return l.Session == f.b.Session() && (fl.leaves(*l) || f.closing(ctx, fl, l.Owner))
}

// closing reports whether the open file that has a lock is being closed: where a descriptor
// of it was a moment ago, it waits whether that was the last one.
func (f *filesystem) closing(ctx context.Context, fl *file, owner uint64) bool {
	h := f.lockedBy(fl, owner)
	if h == nil {
		return true
	}
	left := releaseTime - time.Since(time.Unix(0, h.locks.flushed.Load()))
	if left <= 0 {
		return false
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-h.locks.gone:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// askLock is one request, under one session. KindSessionEnded: that one is over.
func (f *filesystem) askLock(ctx context.Context, h *handle, l object.Lock, wait bool) (granted bool, conflict *object.Lock, err error) {
	ls, err := f.leases.get(ctx)
	if err != nil {
		return false, nil, err
	}
	ask := f.leases.locking(ls, h.f.ino, l)
	if ask == nil {
		return false, nil, errLocksLost
	}
	if !wait {
		granted, conflict, err = ask.Try(ctx)
	}
	for wait && !granted && err == nil {
		granted, err = ask.Wait(ctx)
	}
	if err != nil && !refused(err) { // it may have been granted, or be on its way still
		limit := lockSettle
		if ctx.Err() != nil { // the program has waited long enough
			limit = interruptGrace
		}
		short, done := context.WithTimeout(f.ctx, limit)
		was, unknown := ask.Cancel(short)
		done()
		switch {
		case unknown == nil && was:
			granted, err = true, nil
		case unknown != nil && !refused(unknown):
			f.abandon(h, ls, ask, l)
			return false, nil, err
		}
	}
	ask.Done()
	switch {
	case object.IsKind(err, object.KindSessionEnded), object.IsKind(err, object.KindPrecondition):
		f.leases.lose(ls)
		return false, nil, errLocksLost
	case granted && !f.leases.during(ls, func() { h.took(l) }):
		return false, nil, errLocksLost
	case !granted && l.Class == object.LockFlock && (err == nil || object.IsKind(err, object.KindCanceled)):
		h.f.forget(l) // who changes the type of a flock has given the old one up, whatever comes of the new one
	}
	return granted, conflict, err
}

// refused reports whether the cluster has decided, so that there is nothing to find out.
func refused(err error) bool {
	switch object.KindOf(err) {
	case object.KindDeadlock, object.KindNoLocks, object.KindSessionEnded, object.KindPrecondition, object.KindStale,
		object.KindInvalid, object.KindPermission, object.KindUnauthenticated:
		return true
	}
	return false
}

// abandon finds out what came of a request whose program was told that it failed. A lock
// that it has all the same is given back.
func (f *filesystem) abandon(h *handle, ls *lease, ask Locking, l object.Lock) {
	wait, done := h.f.lineUp(l.Owner)
	go func() {
		defer done()
		defer ask.Done()
		wait()
		stays := true
		if f.settle(ls, ask) && f.leases.during(ls, func() { stays = h.tookUnheard(l) }) && !stays {
			_ = f.giveUp(h.f, l) // whole, so that no limit is in its way
		}
	}()
}

// settle asks what came of a request until there is an answer, or the session is over and
// all its locks with it. It never happens after that.
func (f *filesystem) settle(ls *lease, ask Locking) (happened bool) {
	for !ls.over.Load() {
		ctx, done := f.begin(caller{})
		happened, err := ask.Cancel(ctx)
		done()
		if err == nil || refused(err) {
			return happened && err == nil
		}
		select {
		case <-f.ctx.Done():
			return false
		case <-time.After(lockPause):
		}
	}
	return false
}

// refresh makes what is read under a lock what others wrote under theirs. With an error that
// is not certain, and the lock is good for nothing.
func (f *filesystem) refresh(by caller, fl *file) error {
	ctx, done := f.begin(by)
	defer done()
	f.epoch.Add(1) // names, too, are looked up anew
	f.nodes.lock()
	f.retries.note(by.thread, nil)
	n, err := f.b.GetAttr(ctx, fl.ino)
	if err != nil {
		return err
	}
	fl.mu.Lock()
	fl.learn(n)
	fl.mu.Unlock()
	if f.nodes.hasSize(n) && f.nodes.cachedVersion(fl.ino) == n.Version {
		return nil
	}
	f.nodes.cacheMoved(fl.ino, 0, 0)
	if err := f.notes.drop(ctx, fl, n, true); err != nil {
		return err
	}
	f.nodes.keepCache(fl.ino, n.Version)
	return nil
}

// unlock gives up what an owner has in a range, once what was written under it is sent.
// Where that fails the lock stays.
func (f *filesystem) unlock(by caller, fl *file, l object.Lock) error {
	ctx, done := f.begin(by)
	err := fl.settled(ctx, l.Owner)
	if done(); err != nil || !fl.has(l) {
		return err
	}
	if err := f.flushInode(by, fl.ino); err != nil {
		return err
	}
	ctx, done = f.begin(by)
	defer done()
	return awaitUnlock(ctx, giveUpSoon(fl, l, f.giveUp))
}

func awaitUnlock(ctx context.Context, given <-chan error) error {
	select {
	case err := <-given:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// giveUpSoon is giveUp in the background: what a program gave up goes, whether it waits
// for that or not.
func giveUpSoon(fl *file, l object.Lock, giveUp func(*file, object.Lock) error) <-chan error {
	given := make(chan error, 1)
	wait, done := fl.lineUp(l.Owner)
	go func() {
		defer done()
		wait()
		given <- giveUp(fl, l)
	}()
	return given
}

// giveUp gives up what an owner has in a range. It ends when that is done, or the session
// is over, or with KindNoLocks: a lock would be split of a file that has as many as there can be.
func (f *filesystem) giveUp(fl *file, l object.Lock) error {
	if !fl.forget(l) {
		return nil
	}
	ls := f.leases.now.Load()
	if ls == nil {
		return nil
	}
	for {
		ask := f.leases.locking(ls, fl.ino, l)
		if ask == nil || f.ctx.Err() != nil {
			return nil
		}
		ctx, done := f.begin(caller{})
		err := ask.Unlock(ctx)
		done()
		if err != nil && !refused(err) && f.settle(ls, ask) {
			err = nil
		}
		ask.Done()
		switch {
		case err == nil, object.IsKind(err, object.KindSessionEnded), object.IsKind(err, object.KindStale):
			return nil
		case refused(err):
			fl.recall(l)
			return err
		}
	}
}

// giveUpAtClose is giveUp for who cannot keep the lock. What was written is sent first, also
// where its program was killed meanwhile; what cannot be, of a write lock, is dropped: sent
// later it would go over what the next owner wrote.
func (f *filesystem) giveUpAtClose(fl *file, l object.Lock) error {
	if !fl.has(l) {
		return nil
	}
	if err := f.flush(f.ctx, fl); err != nil {
		fl.mu.Lock()
		wrote := slices.ContainsFunc(fl.locks.held, func(o object.Lock) bool { return o.Mine(&l) && o.Exclusive })
		fl.mu.Unlock()
		if wrote {
			f.dropChanges(fl, err, func(h *handle) bool { return h.write && len(h.locks.owners) > 0 })
		}
	}
	return f.giveUp(fl, l)
}

// closed gives up an owner's POSIX locks on a file of which it closed any descriptor.
func (f *filesystem) closed(by caller, h *handle, owner uint64) error {
	if h.locks.used.Load() {
		defer func() { h.locks.flushed.Store(time.Now().UnixNano()) }()
	}
	h.f.mu.Lock()
	none := len(h.f.locks.held) == 0 && len(h.f.locks.last) == 0
	delete(h.locks.owners, owner) // what it locks from now on is another descriptor's
	h.f.mu.Unlock()
	if none {
		return nil
	}
	ctx, stop := f.waiting(by)
	defer stop()
	return awaitUnlock(ctx, giveUpSoon(h.f, whole(object.LockPOSIX, owner), f.giveUpAtClose))
}

// leaving begins to give up what was locked through a handle that is closed for good: flock
// and OFD locks, whose owner is the open file. Call leave when its changes are sent; until
// it returns others here know that the locks are on their way out.
func (f *filesystem) leaving(h *handle) (leave func()) {
	if !h.locks.used.Load() {
		return func() {}
	}
	defer close(h.locks.gone)
	owners := h.lockers()
	waits, dones := make([]func(), len(owners)), make([]func(), len(owners))
	for i, o := range owners {
		waits[i], dones[i] = h.f.lineUp(o)
	}
	return func() {
		for i, o := range owners {
			waits[i]()
			for _, class := range []object.LockClass{object.LockFlock, object.LockPOSIX} {
				if err := f.giveUpAtClose(h.f, whole(class, o)); err != nil {
					f.log.Error("a closed file stays locked until the mount ends", "inode", h.f.ino, "error", err)
				}
			}
			dones[i]()
		}
	}
}
