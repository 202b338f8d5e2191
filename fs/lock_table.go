package fs

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lockTable lists the locks that this mount's programs hold on one file; close(2) releases what it
// lists. It may list a lock that the cluster no longer has, but never the reverse: a lock is added
// after the grant and removed before the unlock. Only an owner with a cache has more locks at the
// cluster. It is guarded by file.mu.
type lockTable struct {
	held []object.Lock // with Session unset
	// pending has, per owner, a channel that is closed when the owner's last background lock
	// operation ends.
	pending map[uint64]chan struct{}
	cache   *lockCache // nil if there is none
	use     lockUse
}

// handleLocks tracks the locks taken through one handle.
type handleLocks struct {
	asked  atomic.Bool         // a lock was requested at some time
	used   atomic.Bool         // a lock was taken at some time
	lost   atomic.Bool         // a lock or written data was lost, so every further operation fails
	owners map[uint64]struct{} // that took locks; guarded by file.mu
	// flushed is the Unix time, in ns, of the latest close(2). released is closed on RELEASE. Both
	// are valid once used is set.
	flushed  atomic.Int64
	released chan struct{}
}

// wholeFile returns a lock that covers the whole file.
func wholeFile(class object.LockClass, owner uint64) object.Lock {
	return object.Lock{Class: class, Owner: owner, Last: object.LastByte}
}

// addLock records a lock granted through the handle.
func (h *handle) addLock(l object.Lock) {
	h.file.mu.Lock()
	defer h.file.mu.Unlock()
	h.file.locks.held = object.WithLock(h.file.locks.held, &l)
	if h.locks.owners == nil {
		h.locks.owners, h.locks.released = map[uint64]struct{}{}, make(chan struct{})
	}
	h.locks.owners[l.Owner] = struct{}{}
	h.locks.used.Store(true)
}

// addLateLock records a lock that was granted after its program got an error. The lock stays if it
// overlaps one that the owner already had, because the two have merged. If it downgraded a write
// lock that the program relies on, the handle is marked lost.
func (h *handle) addLateLock(l object.Lock) (stays bool) {
	h.file.mu.Lock()
	defer h.file.mu.Unlock()
	for _, o := range h.file.locks.held {
		if o.Mine(&l) && o.Meets(&l) {
			stays = true
			if o.Exclusive && !l.Exclusive {
				h.locks.lost.Store(true)
			}
		}
	}
	h.file.locks.held = object.WithLock(h.file.locks.held, &l)
	return stays
}

// lockOwners returns the owners that took locks through the handle.
func (h *handle) lockOwners() (owners []uint64) {
	h.file.mu.Lock()
	defer h.file.mu.Unlock()
	for o := range h.locks.owners {
		owners = append(owners, o)
	}
	return owners
}

// holdsLock reports whether l's owner holds any lock in l's range.
func (fl *file) holdsLock(l object.Lock) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return slices.ContainsFunc(fl.locks.held, func(o object.Lock) bool { return o.Mine(&l) && o.Meets(&l) })
}

// forgetLock removes l's range from the table, and reports whether the owner held anything in it.
// Call it before the unlock request, so that a lock granted meanwhile stays listed.
func (fl *file) forgetLock(l object.Lock) (had bool) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.locks.held, had = object.WithoutLock(fl.locks.held, &l)
	return had
}

// restoreLock undoes forgetLock.
func (fl *file) restoreLock(l object.Lock) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.locks.held = object.WithLock(fl.locks.held, &l)
}

// isUnlocking reports whether a conflicting lock is one that a local program has already released.
func (fl *file) isUnlocking(o object.Lock) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	o.Session = object.ClientID{}
	return fl.locks.pending[o.Owner] != nil || !slices.ContainsFunc(fl.locks.held, func(l object.Lock) bool { return l.Mine(&o) })
}

// lockedBy returns the handle through which owner locked the file, or nil if it is closed.
func (lm *lockManager) lockedBy(fl *file, owner uint64) *handle {
	for _, h := range lm.handles.files() {
		if h.file == fl && slices.Contains(h.lockOwners(), owner) {
			return h
		}
	}
	return nil
}

// enqueueLockOp queues a background operation on an owner's locks. Call wait before its first
// request, and done at its end.
func (fl *file) enqueueLockOp(owner uint64) (wait, done func()) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	before, mine := fl.locks.pending[owner], make(chan struct{})
	if fl.locks.pending == nil {
		fl.locks.pending = map[uint64]chan struct{}{}
	}
	fl.locks.pending[owner] = mine
	wait = func() {
		if before != nil {
			<-before
		}
	}
	return wait, func() {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		close(mine)
		if fl.locks.pending[owner] == mine {
			delete(fl.locks.pending, owner)
		}
	}
}

// awaitLockOps returns once the owner has no background lock operations.
func (fl *file) awaitLockOps(ctx context.Context, owner uint64) error {
	for {
		fl.mu.Lock()
		last := fl.locks.pending[owner]
		fl.mu.Unlock()
		if last == nil {
			return nil
		}
		select {
		case <-last:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// checkHandle fails if a lock taken through the handle, or data written through it, was lost.
func (lm *lockManager) checkHandle(h *handle) error {
	if h.locks.used.Load() {
		lm.leases.Current() // expires the lease if it is too old
	}
	if h.locks.lost.Load() {
		return errLocksLost
	}
	return nil
}

// revokeAll handles the loss of a session that had locks. It fails every handle that held one, and
// discards the unsent changes of all files: a lock often guards other files (a .lock file, a
// journal), and a change sent under the next session could overwrite the next owner's work. The
// caller holds Session.Fence.
func (lm *lockManager) revokeAll() (locks int, changed []object.InodeID) {
	files := lm.files.all()
	for _, fl := range files {
		fl.mu.Lock()
		locks += len(fl.locks.held) + len(fl.locks.pending)
		if c := fl.locks.cache; c != nil { // no program relies on it
			fl.locks.cache = nil
			c.end()
		}
		fl.mu.Unlock()
	}
	if locks == 0 {
		return 0, nil
	}
	if lm.delegations != nil {
		lm.delegations.Discard(object.Errorf(object.KindStale, "the mount has lost its locks"))
	}
	for _, h := range lm.handles.files() {
		h.file.mu.Lock()
		if slices.ContainsFunc(h.file.locks.held, func(l object.Lock) bool { _, ok := h.locks.owners[l.Owner]; return ok }) {
			h.locks.lost.Store(true)
		}
		h.file.mu.Unlock()
	}
	for _, fl := range files {
		fl.mu.Lock()
		if len(fl.locks.held) > 0 || fl.isDirty() {
			changed = append(changed, fl.ino)
		}
		fl.locks.held = nil
		freed := fl.discard(errLocksLost)
		fl.mu.Unlock()
		lm.writeback.memory.Release(freed)
	}
	return locks, changed
}

// afterRevoke invalidates the files that revokeAll returned, once the new session has begun.
func (lm *lockManager) afterRevoke(files []object.InodeID) {
	lm.holds.Resend()
	for _, ino := range files {
		lm.nodes.AdvancePages(ino, 0, 0)
		lm.inval.dropPages(ino)
	}
}
