package locks

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// file lists the locks that this client's programs hold on one file; close(2) releases what it
// lists. It may list a lock that the cluster no longer has, but never the reverse: a lock is added
// after the grant and removed before the unlock. Only an owner with a cache has more locks at the
// cluster.
type file struct {
	ino     object.InodeID
	content *content.File
	journal *journal.Journal

	mu      sync.Mutex                  // guards the fields below
	handles map[*content.Handle]*handle // those that have asked for a lock
	held    []object.Lock               // with Session unset
	// unlocking has what has left held, until the cluster has released it. Queued calls that it guards
	// may still be unsent.
	unlocking []object.Lock
	// pending has, per owner, a channel that is closed when the owner's last background lock
	// operation ends.
	pending   map[uint64]chan struct{}
	cache     *lockCache // nil if there is none
	use       lockUse
	database  database
	doubts    []object.Lock // see doubt
	abandoned []object.Lock // requests that are being resolved in the background
	record    journal.Record
	saved     journal.Locks // reused by save
}

// handle tracks the locks taken through one handle.
type handle struct {
	content  *content.Handle
	file     *file
	owners   map[uint64]struct{} // that took locks; guarded by file.mu
	flushed  atomic.Int64        // the Unix time, in ns, of the latest close(2)
	released chan struct{}       // closed by Release
}

// fileOf returns the locks of a file, or nil if it has never had any and create is not set.
func (m *Manager) fileOf(cf *content.File, create bool) *file {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files[cf] == nil && create {
		m.files[cf] = &file{ino: cf.ID, content: cf, journal: m.Journal, handles: map[*content.Handle]*handle{}}
	}
	return m.files[cf]
}

// handleOf is fileOf for a handle.
func (m *Manager) handleOf(ch *content.Handle, create bool) *handle {
	fl := m.fileOf(ch.File, create)
	if fl == nil {
		return nil
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.handles[ch] == nil && create {
		fl.handles[ch] = &handle{content: ch, file: fl, released: make(chan struct{})}
	}
	return fl.handles[ch]
}

// forgetIfClosed drops the locks of a file without handles, which never gets any again.
func (m *Manager) forgetIfClosed(cf *content.File) {
	if cf.State().Handles == 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.files, cf)
	}
}

// wholeFile returns a lock that covers the whole file.
func wholeFile(class object.LockClass, owner uint64) object.Lock {
	return object.Lock{Class: class, Owner: owner, Last: object.LastByte}
}

// addLock records a lock granted through the handle.
func (h *handle) addLock(l object.Lock) {
	h.file.mu.Lock()
	defer h.file.mu.Unlock()
	h.file.held = object.WithLock(h.file.held, &l)
	if h.owners == nil {
		h.owners = map[uint64]struct{}{}
	}
	h.owners[l.Owner] = struct{}{}
	h.file.save()
}

// addLateLock records a lock that was granted after its program got an error. The lock stays if it
// overlaps one that the owner already had, because the two have merged. If it downgraded a write
// lock that the program relies on, the handle is marked lost.
func (h *handle) addLateLock(l object.Lock) (stays bool) {
	h.file.mu.Lock()
	defer h.file.mu.Unlock()
	for _, o := range h.file.held {
		if o.Mine(&l) && o.Meets(&l) {
			stays = true
			if o.Exclusive && !l.Exclusive {
				h.content.MarkLost()
			}
		}
	}
	h.file.held = object.WithLock(h.file.held, &l)
	h.file.save()
	return stays
}

// lockOwners returns the owners that took locks through the handle.
func (h *handle) lockOwners() (owners []uint64) {
	h.file.mu.Lock()
	defer h.file.mu.Unlock()
	for o := range h.owners {
		owners = append(owners, o)
	}
	return owners
}

// holdsLock reports whether l's owner holds any lock in l's range.
func (fl *file) holdsLock(l object.Lock) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return slices.ContainsFunc(fl.held, func(o object.Lock) bool { return o.Mine(&l) && o.Meets(&l) })
}

// forgetLock removes l's range from the table, and reports whether the owner held anything in it.
// Call it before the unlock request, so that a lock granted meanwhile stays listed.
func (fl *file) forgetLock(l object.Lock) (had bool) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.held, had = object.WithoutLock(fl.held, &l)
	fl.save()
	return had
}

// beginUnlock is forgetLock, but the lock counts as relied on until done. done is nil if the owner held
// nothing.
func (fl *file) beginUnlock(l object.Lock) (done func()) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	var had bool
	if fl.held, had = object.WithoutLock(fl.held, &l); !had {
		return nil
	}
	fl.unlocking = append(fl.unlocking, l)
	fl.save()
	return func() { fl.remove(&fl.unlocking, l) }
}

// isLocked reports whether a program relies on a lock of the file.
func (fl *file) isLocked() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return len(fl.held)+len(fl.unlocking) > 0 || fl.database.held
}

// restoreLock undoes forgetLock.
func (fl *file) restoreLock(l object.Lock) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.held = object.WithLock(fl.held, &l)
	fl.save()
}

// isUnlocking reports whether a conflicting lock is one that a local program has already released.
func (fl *file) isUnlocking(o object.Lock) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	o.Session = object.ClientID{}
	return fl.pending[o.Owner] != nil || !slices.ContainsFunc(fl.held, func(l object.Lock) bool { return l.Mine(&o) })
}

// enqueueLockOp queues a background operation on an owner's locks. Call wait before its first
// request, and done at its end.
func (fl *file) enqueueLockOp(owner uint64) (wait, done func()) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	before, mine := fl.pending[owner], make(chan struct{})
	if fl.pending == nil {
		fl.pending = map[uint64]chan struct{}{}
	}
	fl.pending[owner] = mine
	wait = func() {
		if before != nil {
			<-before
		}
	}
	return wait, func() {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		close(mine)
		if fl.pending[owner] == mine {
			delete(fl.pending, owner)
		}
	}
}

// awaitLockOps returns once the owner has no background lock operations.
func (fl *file) awaitLockOps(ctx context.Context, owner uint64) error {
	for {
		fl.mu.Lock()
		last := fl.pending[owner]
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

// lockedBy returns the handle through which owner locked the file, or nil if it is closed.
func (fl *file) lockedBy(owner uint64) *handle {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	for _, h := range fl.handles {
		if _, ok := h.owners[owner]; ok {
			return h
		}
	}
	return nil
}

// allFiles yields the open files, and the closed ones that were inherited in doubt. The caller holds m.mu.
func (m *Manager) allFiles(yield func(*file) bool) {
	for _, fl := range m.files {
		if !yield(fl) {
			return
		}
	}
	for _, inherited := range m.inDoubt {
		for _, fl := range inherited {
			if m.files[fl.content] != fl && !yield(fl) {
				return
			}
		}
	}
}

// Locked returns the files with a lock that a program relies on, and the databases that those guard.
func (m *Manager) Locked() (files []object.InodeID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for fl := range m.allFiles {
		if fl.isLocked() {
			files = append(append(files, fl.ino), fl.guardedFiles()...)
		}
	}
	return files
}

// RevokeAll handles the end of the session. It fails every handle that held a lock or is of a guarded
// database, and returns their files. The caller holds Session.Fence.
func (m *Manager) RevokeAll() []object.InodeID {
	locked, guarded := m.revokeLocks()
	for _, cf := range m.openAmong(guarded) {
		cf.FailHandles()
	}
	return append(locked, guarded...)
}

func (m *Manager) revokeLocks() (files, guarded []object.InodeID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for fl := range m.allFiles {
		guarded = append(guarded, fl.guardedFiles()...)
		fl.mu.Lock()
		lost := slices.Concat(fl.held, fl.unlocking)
		if len(lost) > 0 {
			files = append(files, fl.ino)
		}
		if c := fl.cache; c != nil { // no program relies on it
			fl.cache = nil
			c.end()
		}
		for ch, h := range fl.handles {
			if slices.ContainsFunc(lost, func(l object.Lock) bool { _, ok := h.owners[l.Owner]; return ok }) {
				ch.MarkLost()
			}
		}
		fl.held, fl.unlocking, fl.database = nil, nil, database{calls: fl.database.calls}
		fl.save()
		fl.mu.Unlock()
	}
	return files, guarded
}
