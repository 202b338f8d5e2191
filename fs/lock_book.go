package fs

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lockBook is what a mount knows of the locks that its programs have on one file. It may
// show a lock that the cluster does not have any more, never the reverse: what it shows is
// given up at close(2). The file's lock guards it.
type lockBook struct {
	held []object.Lock // without session
	// last is closed when the last of what is done about an owner's locks without its
	// program is done; none: there is nothing.
	last map[uint64]chan struct{}
}

// handleLocks is what was locked through one open file.
type handleLocks struct {
	used   atomic.Bool         // anything ever was
	lost   atomic.Bool         // and it went with a session: nothing is done through this handle any more
	owners map[uint64]struct{} // that did; under the file's lock
	// flushed is when a descriptor was closed last, ns since 1970, and gone is closed when
	// the last one was; set once it is used.
	flushed atomic.Int64
	gone    chan struct{}
}

// whole is everything that an owner can have in a class.
func whole(class object.LockClass, owner uint64) object.Lock {
	return object.Lock{Class: class, Owner: owner, Last: object.LastByte}
}

// took notes a lock that was granted through the handle.
func (h *handle) took(l object.Lock) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	h.f.locks.held = object.WithLock(h.f.locks.held, &l)
	if h.locks.owners == nil {
		h.locks.owners, h.locks.gone = map[uint64]struct{}{}, make(chan struct{})
	}
	h.locks.owners[l.Owner] = struct{}{}
	h.locks.used.Store(true)
}

// tookUnheard notes a lock that was granted after its program was told that it failed. It
// stays where the owner had something there already, which may be a part of it now. What
// was a write lock and is a read lock then is lost: its program relies on it.
func (h *handle) tookUnheard(l object.Lock) (stays bool) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	for _, o := range h.f.locks.held {
		if o.Mine(&l) && o.Meets(&l) {
			stays = true
			if o.Exclusive && !l.Exclusive {
				h.locks.lost.Store(true)
			}
		}
	}
	h.f.locks.held = object.WithLock(h.f.locks.held, &l)
	return stays
}

// lockers are the owners that locked through the handle.
func (h *handle) lockers() (owners []uint64) {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	for o := range h.locks.owners {
		owners = append(owners, o)
	}
	return owners
}

// has reports whether the owner of l has any lock in its range.
func (fl *file) has(l object.Lock) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return slices.ContainsFunc(fl.locks.held, func(o object.Lock) bool { return o.Mine(&l) && o.Meets(&l) })
}

// forget notes that l's owner has nothing in its range any more, before the cluster is
// told, and reports whether it had. In this order a lock that is granted meanwhile is not forgotten.
func (fl *file) forget(l object.Lock) (had bool) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.locks.held, had = object.WithoutLock(fl.locks.held, &l)
	return had
}

// recall takes a forget back.
func (fl *file) recall(l object.Lock) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.locks.held = object.WithLock(fl.locks.held, &l)
}

// leaves reports whether a lock in the way is one that a program here has given up, as far
// as it can know.
func (fl *file) leaves(o object.Lock) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	o.Session = object.UploadID{}
	return fl.locks.last[o.Owner] != nil || !slices.ContainsFunc(fl.locks.held, func(l object.Lock) bool { return l.Mine(&o) })
}

// lockedBy is the open file through which an owner locked a file, nil when it is closed.
func (f *filesystem) lockedBy(fl *file, owner uint64) *handle {
	for _, h := range f.handles.files() {
		if h.f == fl && slices.Contains(h.lockers(), owner) {
			return h
		}
	}
	return nil
}

// lineUp takes the next place among what is done about an owner's locks without its
// program. Call wait before the first request, and done in the end.
func (fl *file) lineUp(owner uint64) (wait, done func()) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	before, mine := fl.locks.last[owner], make(chan struct{})
	if fl.locks.last == nil {
		fl.locks.last = map[uint64]chan struct{}{}
	}
	fl.locks.last[owner] = mine
	wait = func() {
		if before != nil {
			<-before
		}
	}
	return wait, func() {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		close(mine)
		if fl.locks.last[owner] == mine {
			delete(fl.locks.last, owner)
		}
	}
}

// settled returns when nothing is under way about an owner's locks without its program.
func (fl *file) settled(ctx context.Context, owner uint64) error {
	for {
		fl.mu.Lock()
		last := fl.locks.last[owner]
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

// intact fails where a lock that was taken through the handle is lost, or what it wrote (dropChanges).
func (f *filesystem) intact(h *handle) error {
	if h.locks.used.Load() {
		f.leases.current() // which may be over by now
	}
	if h.locks.lost.Load() {
		return errLocksLost
	}
	return nil
}

// forsake marks what the end of a session leaves, when it had locks: each handle of which a
// lock was, and every change of any file that was not sent. A lock guards other files than
// its own as a rule, and nobody knows which; sent later, under another session, such a
// change would go over what the next owner of the lock wrote. leases.mu is held.
func (f *filesystem) forsake() (locks int, changed []object.InodeID) {
	files := f.nodes.files()
	for _, fl := range files {
		fl.mu.Lock()
		locks += len(fl.locks.held) + len(fl.locks.last)
		fl.mu.Unlock()
	}
	if locks == 0 {
		return 0, nil
	}
	for _, h := range f.handles.files() {
		h.f.mu.Lock()
		if slices.ContainsFunc(h.f.locks.held, func(l object.Lock) bool { _, ok := h.locks.owners[l.Owner]; return ok }) {
			h.locks.lost.Store(true)
		}
		h.f.mu.Unlock()
	}
	for _, fl := range files {
		fl.mu.Lock()
		if len(fl.locks.held) > 0 || fl.isDirty() {
			changed = append(changed, fl.ino)
		}
		fl.locks.held = nil
		freed := fl.void(errLocksLost)
		fl.mu.Unlock()
		f.wmem.put(freed)
	}
	return locks, changed
}
