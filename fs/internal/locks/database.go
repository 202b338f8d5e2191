package locks

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Some databases keep the state of their programs in a mapped file, which two mounts cannot share. While this client
// has POSIX locks on such a file, it therefore has database locks on that and on the database. See "Databases with
// shared memory" in replication/internal/mounts/locks/DESIGN.md.

// databaseOps stands for an owner in file.pending. Its operations take and release the database locks.
const databaseOps = math.MaxUint64

// maxKeptRetry bounds the pause between two attempts to release database locks that guard refused changes.
const maxKeptRetry = 4 * time.Second

// database is the part of file that only a database's shared memory uses. It is guarded by file.mu.
type database struct {
	// files has the database and its log, for as long as the cluster may have the database locks. The shared
	// memory itself stands in for a database that LMDB has yet to create.
	files []object.InodeID
	// held says that both database locks were granted. Unsent changes of files may rely on them.
	held bool
	// ready lets POSIX locks be taken. It is also set if the cluster has no database locks.
	ready bool
	calls int // for POSIX locks, in progress
}

// enterDatabase precedes a request for l. If the file is a database's shared memory, it returns once the database
// is this client's. Unless it fails, call leave when l is listed as held, or has been refused.
func (m *Manager) enterDatabase(ctx context.Context, fl *file, l object.Lock) (leave func(), err error) {
	shared := m.NameOf(fl.ino)
	if l.Class != object.LockPOSIX || shared == nil || !IsSharedMemory(shared.Name) {
		return func() {}, nil
	}
	fl.mu.Lock()
	fl.database.calls++
	ready := fl.database.ready
	fl.mu.Unlock()
	leave = func() {
		fl.mu.Lock()
		fl.database.calls--
		unused := fl.isDatabaseUnused()
		fl.mu.Unlock()
		if unused {
			m.releaseDatabaseAsync(fl)
		}
	}
	if ready {
		return leave, nil
	}
	for _, inherited := range m.inDoubt[fl.ino] {
		if err == nil {
			err = inherited.awaitLockOps(ctx, databaseOps)
		}
	}
	if err == nil { // in the background, since an unanswered request must be resolved
		err = awaitUnlock(ctx, releaseAsync(fl, object.Lock{Owner: databaseOps}, func(*file, object.Lock) error {
			return m.takeDatabase(fl, *shared)
		}))
	}
	if err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// recheckDatabase follows the grant of a shared lock that may have waited. A database may have appeared meanwhile,
// whose creator has died before it took the database locks.
func (m *Manager) recheckDatabase(ctx context.Context, fl *file, l object.Lock) error {
	leave, err := m.enterDatabase(ctx, fl, l)
	if err == nil {
		leave()
	}
	return err
}

// isDatabaseUnused reports whether no program has or wants a POSIX lock. The caller holds fl.mu.
func (fl *file) isDatabaseUnused() bool {
	isPOSIX := func(l object.Lock) bool { return l.Class == object.LockPOSIX }
	return fl.database.calls == 0 && !slices.ContainsFunc(fl.held, isPOSIX) && !slices.ContainsFunc(fl.unlocking, isPOSIX)
}

// databaseLock returns the lock for the shared memory, which is exclusive, or that for the database. Its owner keeps
// it apart from that of an earlier shared memory of the same database.
func (fl *file) databaseLock(exclusive bool) object.Lock {
	l := wholeFile(object.LockDatabase, uint64(fl.ino))
	l.Exclusive = exclusive
	return l
}

// changeDatabase changes the file's state and records it, unless the lease has ended.
func (m *Manager) changeDatabase(ls *session.Lease, fl *file, change func(*database)) error {
	ok := m.Session.While(ls, func() {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		change(&fl.database)
		fl.save()
	})
	if !ok {
		return session.ErrLocksLost
	}
	return nil
}

// takeDatabase takes the database locks, and then revalidates the files. LMDB creates its database under its first
// lock, and then downgrades that. Until then, this locks only a lock.mdb, and does nothing for other names.
// KindSessionEnded means that the session has ended.
func (m *Manager) takeDatabase(fl *file, shared object.Spot) (err error) {
	ctx, done := m.Ops.Background()
	defer done()
	fl.mu.Lock()
	ready, files := fl.database.ready, fl.database.files
	fl.mu.Unlock()
	if ready {
		return nil
	}
	if files == nil || files[0] == fl.ino {
		if files, err = m.findDatabase(ctx, shared); err != nil {
			return err
		}
	}
	exists := files != nil
	if !exists {
		if shared.Name != lmdbLockFile {
			return nil
		}
		files = []object.InodeID{fl.ino}
	}
	ls, err := m.Session.Acquire(ctx)
	if err == nil {
		err = m.changeDatabase(ls, fl, func(d *database) { d.files, d.held = files, d.held && slices.Equal(d.files, files) })
	}
	if err == nil {
		err = m.send(ls, m.Pipeline, fl.ino, fl.databaseLock(true), tryLock)
	}
	if object.IsKind(err, object.KindInvalid) { // the cluster has not finished its upgrade from 0.5.0
		return m.changeDatabase(ls, fl, func(d *database) { d.files, d.ready = nil, true })
	}
	if err == nil && exists {
		err = m.send(ls, m.Pipeline, files[0], fl.databaseLock(false), tryLock)
	}
	if object.IsKind(err, object.KindPrecondition) {
		m.Session.Expire(ls)
		return session.ErrLocksLost
	}
	for _, cf := range m.openAmong(files) {
		if err == nil {
			err = m.Revalidate(ctx, cf)
		}
	}
	if err != nil {
		return err
	}
	return m.changeDatabase(ls, fl, func(d *database) { d.held, d.ready = true, exists })
}

// openAmong returns those of the files that are open or have unsent changes.
func (m *Manager) openAmong(files []object.InodeID) (open []*content.File) {
	for _, ino := range files {
		if cf := m.Writer.Files.Get(ino); cf != nil {
			open = append(open, cf)
		}
	}
	return open
}

// afterUnlock returns once the database locks are released or kept, if the file has any and has lost its last POSIX lock.
func (m *Manager) afterUnlock(ctx context.Context, fl *file) error {
	fl.mu.Lock()
	hasAny := fl.database.files != nil || fl.database.ready || fl.pending[databaseOps] != nil
	due := hasAny && fl.isDatabaseUnused()
	fl.mu.Unlock()
	if !due {
		return nil
	}
	return awaitUnlock(ctx, m.releaseDatabaseAsync(fl))
}

// afterClose is afterUnlock, repeated for as long as the database locks are kept. It calls onKept before each pause.
func (m *Manager) afterClose(fl *file, onKept func()) {
	pauses := wait.Doubling(lockRetry, maxKeptRetry, 0)
	for m.afterUnlock(m.Ops.Context, fl) == nil && fl.isDatabaseKept() {
		onKept()
		if wait.Sleep(m.Ops.Context, pauses.NextBackOff()) != nil {
			return
		}
	}
}

// isDatabaseKept reports whether the database locks have outlasted the POSIX locks.
func (fl *file) isDatabaseKept() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.database.held && fl.isDatabaseUnused()
}

func (m *Manager) releaseDatabaseAsync(fl *file) <-chan error {
	return releaseAsync(fl, object.Lock{Owner: databaseOps}, func(*file, object.Lock) error {
		m.releaseDatabase(fl, true)
		return nil
	})
}

// releaseDatabase flushes the database and its log, and then releases the database locks, unless they are in use again.
// Changes that the cluster refuses would later overwrite the next mount's. If mayKeep is set and their file is open,
// they stay, and so do the locks. Otherwise they are dropped.
func (m *Manager) releaseDatabase(fl *file, mayKeep bool) {
	ls := m.Session.Peek()
	fl.mu.Lock()
	was, cache := fl.database, fl.cache
	unused := fl.isDatabaseUnused()
	fl.database.ready = was.ready && !unused
	fl.mu.Unlock()
	if !unused || was.files == nil || ls == nil {
		return
	}
	if cache != nil { // its POSIX locks would exclude the next mount
		fl.returnCache(cache.scope.Owner)
	}
	for _, cf := range m.openAmong(fl.guardedFiles()) {
		switch err := m.deliverGuarded(cf); {
		case err == nil:
		case mayKeep && cf.State().Handles > 0:
			return
		default:
			m.Writer.DropChanges(cf, err, func(h *content.Handle) bool { return h.Writable })
		}
	}
	// Neither splits a lock, so only a user who has lost access is refused.
	_ = m.send(ls, m.Pipeline, was.files[0], fl.databaseLock(false), sendUnlock)
	_ = m.send(ls, m.Pipeline, fl.ino, fl.databaseLock(true), sendUnlock)
	_ = m.changeDatabase(ls, fl, func(d *database) { d.files, d.held = nil, false }) // otherwise RevokeAll has done it
}

// guardedFiles returns the database and its log while their use relies on this file's locks.
func (fl *file) guardedFiles() []object.InodeID {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if !fl.database.held {
		return nil
	}
	return fl.database.files
}
