package fs

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/lease"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unlock flushes the file and then releases the owner's locks in a range. If the flush fails, the
// locks stay.
func (lm *lockManager) unlock(by caller, fl *file, l object.Lock) error {
	ctx, done := lm.begin(by)
	err := fl.awaitLockOps(ctx, l.Owner)
	if done(); err != nil || !fl.holdsLock(l) {
		return err
	}
	if err := lm.writeback.flushInode(by, fl.ino); err != nil {
		return err
	}
	ctx, done = lm.begin(by)
	defer done()
	if cached, _ := lm.unlockCached(ctx, fl, l); cached { // otherwise release goes on trying
		return nil
	}
	return awaitUnlock(ctx, releaseAsync(fl, l, lm.release))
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
func (lm *lockManager) release(fl *file, l object.Lock) error {
	fl.returnCache(l.Owner)
	if !fl.forgetLock(l) {
		return nil
	}
	ls := lm.leases.Peek()
	if ls == nil {
		return nil
	}
	err := lm.send(ls, lm.backend, fl.ino, l, sendUnlock)
	if err != nil {
		fl.restoreLock(l)
	}
	return err
}

// lockSender sends a request that cannot conflict.
type lockSender func(context.Context, Locking) error

func sendUnlock(ctx context.Context, request Locking) error { return request.Unlock(ctx) }

// send repeats a request until it takes effect, the cluster refuses it, or the session, the file or
// the mount is gone. Only a refusal is an error.
func (lm *lockManager) send(ls *lease.Lease, b Locker, ino object.InodeID, l object.Lock, do lockSender) error {
	for {
		switch happened, err := lm.sendOnce(ls, b, ino, l, do); {
		case happened, object.IsKind(err, object.KindSessionEnded), object.IsKind(err, object.KindStale):
			return nil
		case isRefusal(err):
			return err
		}
	}
}

// sendOnce sends a request and resolves its outcome. If it has not happened, it never will.
func (lm *lockManager) sendOnce(ls *lease.Lease, b Locker, ino object.InodeID, l object.Lock, do lockSender) (happened bool, err error) {
	request := lm.beginLocking(ls, b, ino, l)
	if request == nil {
		return false, errLocksLost
	}
	defer request.Done()
	if lm.ctx.Err() != nil {
		return false, errLocksLost
	}
	ctx, done := lm.begin(caller{})
	err = do(ctx, request)
	done()
	return err == nil || !isRefusal(err) && lm.resolve(ls, request), err
}

// releaseAtClose is release for a close, which cannot keep the lock. It flushes first, even if the
// program was killed. If that fails under a write lock it drops the changes, which could otherwise
// overwrite the next owner's.
func (lm *lockManager) releaseAtClose(fl *file, l object.Lock) error {
	if !fl.holdsLock(l) {
		return nil
	}
	if err := lm.writeback.flush(lm.ctx, fl); err != nil {
		fl.mu.Lock()
		wrote := slices.ContainsFunc(fl.locks.held, func(o object.Lock) bool { return o.Mine(&l) && o.Exclusive })
		fl.mu.Unlock()
		if wrote {
			lm.writeback.dropChanges(fl, err, func(h *handle) bool { return h.write && len(h.locks.owners) > 0 })
		}
	}
	return lm.release(fl, l)
}

// releasePOSIX releases an owner's POSIX locks when it closes any descriptor of the file.
func (lm *lockManager) releasePOSIX(by caller, h *handle, owner uint64) error {
	if h.locks.used.Load() {
		defer func() { h.locks.flushed.Store(time.Now().UnixNano()) }()
	}
	h.file.mu.Lock()
	none := len(h.file.locks.held) == 0 && len(h.file.locks.pending) == 0
	delete(h.locks.owners, owner) // its later locks belong to another descriptor
	h.file.mu.Unlock()
	if none {
		return nil
	}
	ctx, stop := lm.writeback.beginWait(by)
	defer stop()
	return awaitUnlock(ctx, releaseAsync(h.file, wholeFile(object.LockPOSIX, owner), lm.releaseAtClose))
}

// beginRelease starts releasing the flock and OFD locks of a handle at RELEASE. The kernel does not
// name OFD owners then, so the handle remembers them. Call leave after flushing; until it returns,
// local requests see the locks as being released.
func (lm *lockManager) beginRelease(h *handle) (leave func()) {
	if !h.locks.used.Load() {
		return func() { lm.closeCache(h) }
	}
	defer close(h.locks.released)
	owners := h.lockOwners()
	waits, dones := make([]func(), len(owners)), make([]func(), len(owners))
	for i, o := range owners {
		waits[i], dones[i] = h.file.enqueueLockOp(o)
	}
	return func() {
		defer lm.closeCache(h)
		for i, o := range owners {
			waits[i]()
			for _, class := range []object.LockClass{object.LockFlock, object.LockPOSIX} {
				if err := lm.releaseAtClose(h.file, wholeFile(class, o)); err != nil {
					lm.log.Error("a closed file stays locked until the mount ends", "inode", h.file.ino, "error", err)
				}
			}
			dones[i]()
		}
	}
}
