package locks

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxRepairs bounds the owners whose locks are repaired at a time.
const maxRepairs = 16

// save records the file's locks. The caller holds fl.mu.
func (fl *file) save() {
	if fl.journal == nil {
		return
	}
	v := &fl.saved
	v.File, v.Held, v.Abandoned, v.Releasing, v.Owners = fl.ino, fl.held, fl.abandoned, fl.unlocking, v.Owners[:0]
	v.Doubts = append(append(v.Doubts[:0], fl.doubts...), fl.unlocking...)
	v.Database, v.HoldsDatabase = fl.database.files, fl.database.held
	if len(v.Held)+len(v.Doubts)+len(v.Abandoned)+len(v.Database) == 0 {
		fl.journal.Remove(&fl.record)
		return
	}
	for ch, h := range fl.handles {
		for owner := range h.owners {
			v.Owners = append(v.Owners, journal.LockOwner{Handle: ch.ID, Owner: owner})
		}
	}
	fl.journal.Put(&fl.record, v)
}

// doubt records, until end, that the cluster may have locks of l's owner that held lacks.
func (fl *file) doubt(l object.Lock) (end func()) { return fl.note(&fl.doubts, l) }

// note has a lock in one of the file's lists until end is called.
func (fl *file) note(list *[]object.Lock, l object.Lock) (end func()) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	*list = append(*list, l)
	fl.save()
	return func() { fl.remove(list, l) }
}

func (fl *file) remove(list *[]object.Lock, l object.Lock) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if i := slices.Index(*list, l); i >= 0 { // RevokeAll may have removed it
		*list = slices.Delete(*list, i, i+1)
		fl.save()
	}
}

// Settle returns once the cluster has exactly the locks that programs hold. No call may be in progress.
func (m *Manager) Settle(ctx context.Context) error {
	m.mu.Lock()
	files := slices.Collect(m.allFiles)
	m.mu.Unlock()
	for {
		if files = slices.DeleteFunc(files, (*file).settle); len(files) == 0 {
			return nil
		}
		if wait.Sleep(ctx, time.Millisecond) != nil {
			return context.Cause(ctx)
		}
	}
}

// settle stops the file's cache, and reports whether nothing is left to do.
func (fl *file) settle() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.cache != nil {
		fl.cache.stop(errCacheUnused)
	}
	return fl.cache == nil && len(fl.pending)+len(fl.doubts) == 0
}

// Inherit restores the locks in the journal, given the handles. It follows Session.Inherit. The calls of
// an owner whose locks are in doubt wait for repair, which the caller must run in the background.
func (m *Manager) Inherit(handles map[uint64]*content.Handle) (repair func()) {
	var files []*file
	for record, v := range journal.Inherited[journal.Locks](m.Journal) {
		fl := &file{ino: v.File, journal: m.Journal}
		if cf := m.Writer.Files.Get(v.File); cf != nil {
			fl = m.fileOf(cf, true)
		}
		if fl.record == 0 { // a file that was closed and opened again can have two
			files = append(files, fl)
		}
		m.inherit(fl, v, handles)
		fl.record, record = record, fl.record
		fl.save()
		m.Journal.Remove(&record)
	}
	var repairs, databases []func()
	ls := m.Session.Peek()
	m.inDoubt = map[object.InodeID][]*file{}
	for _, fl := range files {
		if len(fl.doubts) > 0 || fl.database.files != nil {
			m.inDoubt[fl.ino] = append(m.inDoubt[fl.ino], fl)
		}
		if fl.database.files != nil {
			_, done := fl.enqueueLockOp(databaseOps) // it is the first
			databases = append(databases, func() {
				defer done()
				m.releaseDatabase(fl, false) // no close may follow that would release them
			})
		}
		for _, scope := range fl.doubts {
			released := slices.DeleteFunc(slices.Clone(fl.unlocking), func(l object.Lock) bool { return !l.Mine(&scope) })
			wait, done := fl.enqueueLockOp(scope.Owner)
			repairs = append(repairs, func() {
				defer done()
				if wait(); ls != nil {
					m.repair(ls, fl, scope, released)
				}
				for _, l := range released {
					fl.remove(&fl.unlocking, l)
				}
				fl.remove(&fl.doubts, scope)
			})
		}
	}
	if ls == nil {
		m.RevokeAll()
	}
	return func() {
		for _, step := range [][]func(){repairs, databases} { // a database is unused once its POSIX locks are repaired
			_ = op.Parallel(maxRepairs, step, func(repair func()) error { repair(); return nil })
		}
	}
}

// repair reduces an owner's locks at the cluster to those that it holds. released are those that it was giving up.
func (m *Manager) repair(ls *session.Lease, fl *file, scope object.Lock, released []object.Lock) {
	if fl.content != nil {
		m.deliverOrDrop(fl, func() bool { return slices.ContainsFunc(released, func(l object.Lock) bool { return l.Exclusive }) })
	}
	all := scope
	all.Exclusive = true
	m.trim(fl, &lockCache{scope: scope, lease: ls, granted: []object.Lock{all}})
	_ = m.send(ls, m.Backend, fl.ino, wholeFile(object.LockMarker, scope.Owner), sendUnlock) // the cluster may have no markers
}

// inherit adds a record to a file that is not yet in use.
func (m *Manager) inherit(fl *file, v journal.Locks, handles map[uint64]*content.Handle) {
	if len(v.Database) > 0 {
		fl.database = database{files: v.Database, held: v.HoldsDatabase}
	}
	open := map[uint64]bool{}
	for _, o := range v.Owners {
		if ch := handles[o.Handle]; ch != nil {
			h := m.handleOf(ch, true)
			if h.flushed.Store(time.Now().UnixNano()); h.owners == nil { // its RELEASE may be among the first requests
				h.owners = map[uint64]struct{}{}
			}
			h.owners[o.Owner], open[o.Owner] = struct{}{}, true
			for _, l := range v.Abandoned { // it may have downgraded a lock that the program relies on
				if l.Owner == o.Owner && !l.Exclusive && slices.ContainsFunc(v.Held, func(held object.Lock) bool { return held.Exclusive && held.Mine(&l) && held.Meets(&l) }) {
					ch.MarkLost()
				}
			}
		}
	}
	for _, l := range v.Held {
		if open[l.Owner] {
			fl.held = append(fl.held, l)
		} else { // it was being released
			v.Releasing = append(v.Releasing, l)
		}
	}
	fl.unlocking = append(fl.unlocking, v.Releasing...)
	for _, l := range slices.Concat(v.Doubts, v.Abandoned, v.Releasing) {
		if scope := wholeFile(l.Class, l.Owner); !slices.Contains(fl.doubts, scope) {
			fl.doubts = append(fl.doubts, scope)
		}
	}
}
