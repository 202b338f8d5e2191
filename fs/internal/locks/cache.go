package locks

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An owner that locks a file again and again keeps its locks at the cluster after the program has
// released them. See "Cached locks" in replication/internal/mounts/locks/DESIGN.md.

const (
	// cacheAfter is how many locks an owner takes in a row before they are cached.
	cacheAfter = 16
	// cacheIdle is the pause that ends such a row. An idle cache ends within twice that.
	cacheIdle = time.Second
	// cachePause is how long a file's locks are not cached after a conflict, a recall or an error.
	cachePause = 10 * time.Second
	// maxCachedRanges bounds the locks of a file with a cache, and so the requests that end it.
	maxCachedRanges = 16
)

// errCacheUnused ends a cache without a pause.
var errCacheUnused = errors.New("the cached locks are no longer used")

// lockCache is the cache of one owner's locks of one class on one file.
type lockCache struct {
	scope object.Lock // the class and the owner, with the whole file
	lease *session.Lease

	// turn has a value while the cache is free. Its taker may change the owner's locks, and the
	// fields below.
	turn chan struct{}
	// granted has locks that the cluster is known to have granted, and that it still has.
	granted []object.Lock

	stopping context.Context // ends when the cache must be returned
	stop     context.CancelCauseFunc
	ended    context.Context // ends when it has been returned, or is lost with its lease
	end      context.CancelFunc
}

// lockUse tracks whether caching a file's locks would pay. It is guarded by file.mu.
type lockUse struct {
	calls       int         // lock calls in progress, of all owners
	scope       object.Lock // of the latest call
	row         int         // calls in a row with that scope
	usedAt      time.Time
	pausedUntil time.Time
}

// beginLockCall counts a call that takes l, and starts a cache if one is due. Call done when the
// call's requests have ended or are listed as pending.
func (m *Manager) beginLockCall(fl *file, l object.Lock) (done func()) {
	if m.Recalls == nil {
		return func() {}
	}
	ls, now, scope := m.Session.Current(), time.Now(), wholeFile(l.Class, l.Owner)
	fl.mu.Lock()
	defer fl.mu.Unlock()
	use := &fl.use
	if use.scope != scope || now.Sub(use.usedAt) > cacheIdle {
		use.scope, use.row = scope, 0
	}
	use.calls, use.row, use.usedAt = use.calls+1, use.row+1, now
	quiet := use.calls == 1 && len(fl.pending) == 0 && len(fl.held) < maxCachedRanges
	if fl.cache == nil && use.row > cacheAfter && quiet && now.After(use.pausedUntil) && ls != nil {
		fl.cache = &lockCache{scope: scope, lease: ls, turn: make(chan struct{}, 1)}
		fl.cache.ended, fl.cache.end = context.WithCancel(m.Ops.Context)
		fl.cache.stopping, fl.cache.stop = context.WithCancelCause(fl.cache.ended)
		go m.runCache(fl, fl.cache)
	}
	return func() {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		use.calls--
	}
}

// pauseCaching keeps the file from getting a cache for a while.
func (fl *file) pauseCaching() {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.use.pausedUntil = time.Now().Add(cachePause)
}

// runCache takes the cache's marker, lets the owner use the cache until it stops, and returns it.
func (m *Manager) runCache(fl *file, c *lockCache) {
	defer func() {
		if context.Cause(c.stopping) != errCacheUnused {
			fl.pauseCaching()
		}
		fl.mu.Lock()
		defer fl.mu.Unlock()
		if fl.cache == c {
			fl.cache, fl.use.row = nil, 0
		}
		c.end()
	}()
	number, ok := m.Recalls.Add(func() { c.stop(nil) })
	if !ok {
		return
	}
	defer m.Recalls.Remove(number)
	defer fl.doubt(c.scope)()
	marker := wholeFile(object.LockMarker, c.scope.Owner)
	marker.PID = number
	if taken, _ := m.sendOnce(c.lease, m.Backend, fl.ino, marker, tryLock); !taken {
		return
	}
	c.turn <- struct{}{}
	go func() { // so that revalidating the file needs no request
		ctx, done := m.Ops.Background()
		defer done()
		m.Cover(ctx, fl.ino)
	}()
	c.awaitStop(fl)
	defer m.Ops.Credit.Urge()() // unlike an unlock, a downgrade counts against the user's rate
	<-c.turn
	m.trim(fl, c)
	if err := m.send(c.lease, m.Backend, fl.ino, marker, sendUnlock); err != nil {
		m.Log.Warn("cannot release the marker of cached locks", "inode", fl.ino, "error", err)
	}
}

func tryLock(ctx context.Context, request cluster.Locking) error {
	_, _, err := request.Try(ctx) // neither a marker nor a downgrade can conflict
	return err
}

// awaitStop returns when the cache was stopped or is idle.
func (c *lockCache) awaitStop(fl *file) {
	tick := time.NewTicker(cacheIdle)
	defer tick.Stop()
	for {
		select {
		case <-c.stopping.Done():
			return
		case <-tick.C:
		}
		fl.mu.Lock()
		use := fl.use
		fl.mu.Unlock()
		if use.scope != c.scope || use.calls == 0 && time.Since(use.usedAt) > cacheIdle {
			c.stop(errCacheUnused)
		}
	}
}

// trim reduces the owner's locks at the cluster to those that the program holds.
func (m *Manager) trim(fl *file, c *lockCache) {
	fl.mu.Lock()
	held := slices.DeleteFunc(slices.Clone(fl.held), func(l object.Lock) bool { return !l.Mine(&c.scope) })
	fl.mu.Unlock()
	gaps := []object.Lock{c.scope}
	for _, l := range held {
		gaps, _ = object.WithoutLock(gaps, &l)
	}
	var failed error
	for _, gap := range gaps {
		failed = errors.Join(failed, m.send(c.lease, m.Backend, fl.ino, gap, sendUnlock))
	}
	for _, l := range held {
		if !l.Exclusive && slices.ContainsFunc(c.granted, func(g object.Lock) bool { return g.Exclusive && g.Meets(&l) }) {
			failed = errors.Join(failed, m.send(c.lease, m.Backend, fl.ino, l, tryLock))
		}
	}
	if failed != nil { // for example, a split beyond the limit on locks
		m.Log.Error("released locks stay in force until the file is closed", "inode", fl.ino, "error", failed)
		m.Session.While(c.lease, func() {
			for _, gap := range gaps {
				fl.restoreLock(gap)
			}
		})
	}
}

// cacheOf returns the cache of an owner, or nil.
func (fl *file) cacheOf(owner uint64) *lockCache {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if c := fl.cache; c != nil && c.scope.Owner == owner {
		return c
	}
	return nil
}

// returnCache returns once the cluster has only those locks of the owner that the program holds.
func (fl *file) returnCache(owner uint64) {
	if c := fl.cacheOf(owner); c != nil {
		c.stop(errCacheUnused)
		<-c.ended.Done()
	}
}

// withCache calls change during a turn at the cache of l's owner. If there is no cache, or change
// declines, it returns false once the owner has no cache.
func (fl *file) withCache(ctx context.Context, l object.Lock, change func(*lockCache) (bool, error)) (bool, error) {
	c := fl.cacheOf(l.Owner)
	if c == nil {
		return false, nil
	}
	select {
	case <-c.turn:
		var changed bool
		var err error
		if c.stopping.Err() == nil && l.Class == c.scope.Class && c.hasRoom(fl) {
			changed, err = change(c)
		}
		if !changed {
			c.stop(nil) // before the next turn, because granted may be wrong now
		}
		if c.turn <- struct{}{}; changed || err != nil {
			return changed, err
		}
	case <-c.stopping.Done():
	case <-ctx.Done():
	}
	select {
	case <-c.ended.Done():
		return false, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

func (c *lockCache) hasRoom(fl *file) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return max(len(c.granted), len(fl.held)) < maxCachedRanges
}

// covers reports whether the cluster has granted all of l, or more.
func (c *lockCache) covers(l object.Lock) bool {
	missing := []object.Lock{l}
	for _, g := range c.granted {
		if g.Exclusive || !l.Exclusive {
			missing, _ = object.WithoutLock(missing, &g)
		}
	}
	return len(missing) == 0
}

// lockCached takes a lock from its owner's cache, or adds it to the cache without waiting. If it
// returns false and no error, the caller must send an ordinary request.
func (m *Manager) lockCached(ctx context.Context, h *handle, l object.Lock) (granted bool, err error) {
	return h.file.withCache(ctx, l, func(c *lockCache) (granted bool, err error) {
		if !c.covers(l) {
			if granted, _, err = m.requestLock(ctx, h, l, false); granted {
				c.granted = object.WithLock(c.granted, &l)
			}
			return granted, err
		}
		if !l.Exclusive && h.file.holdsLock(l) { // a downgrade, like an unlock, follows earlier changes
			if err := m.Pipeline.AwaitTurn(ctx); err != nil {
				return false, err
			}
		}
		return m.Session.Current() == c.lease && m.Session.While(c.lease, func() { h.addLock(l) }), nil
	})
}

// unlockCached releases a range into its owner's cache. If it returns false and no error, the
// caller must send an ordinary request.
func (m *Manager) unlockCached(ctx context.Context, fl *file, l object.Lock) (bool, error) {
	return fl.withCache(ctx, l, func(c *lockCache) (bool, error) {
		if err := m.Pipeline.Drain(ctx); err != nil {
			return false, err
		}
		return m.Session.Current() == c.lease && m.Session.While(c.lease, func() { fl.forgetLock(l) }), nil
	})
}
