package fstest

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fakeLocks are a cluster's locks and the sessions that may have some. The Fake's lock
// guards them.
type fakeLocks struct {
	held     map[object.InodeID][]object.Lock
	sessions map[object.ClientID]bool // registered; false: ended
	count    uint64                   // of sessions
	lease    time.Duration
	freed    chan struct{} // closed and replaced whenever a lock goes
}

func newFakeLocks() fakeLocks {
	return fakeLocks{held: map[object.InodeID][]object.Lock{}, sessions: map[object.ClientID]bool{}, lease: time.Hour, freed: make(chan struct{})}
}

// fakeClient is one client's session. The Fake is a client itself; Another makes more.
type fakeClient struct {
	f  *Fake
	id object.ClientID
}

// Another is a second client of the same cluster, for a second mount.
func (f *Fake) Another() fs.Backend {
	return struct {
		*Fake
		*fakeClient
	}{f, newFakeClient(f)}
}

func newFakeClient(f *Fake) *fakeClient {
	c := &fakeClient{f: f}
	_ = c.NewSession()
	return c
}

// SetLockLease sets how long sessions may lock without a renewal that are registered from now on.
func (f *Fake) SetLockLease(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.locks.lease = d
}

// EndSession ends a client's session as a cluster does that hears nothing of it.
func (f *Fake) EndSession(id object.ClientID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.locks.end(id)
}

// Locks are those of an inode.
func (f *Fake) Locks(ino object.InodeID) []object.Lock {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.locks.held[ino]
}

func (l *fakeLocks) end(id object.ClientID) {
	l.sessions[id] = false
	for ino, list := range l.held {
		var left []object.Lock
		for _, o := range list {
			if o.Session != id {
				left = append(left, o)
			}
		}
		l.held[ino] = left
	}
	l.free()
}

func (l *fakeLocks) free() {
	close(l.freed)
	l.freed = make(chan struct{})
}

// active fails unless a session may lock.
func (l *fakeLocks) active(id object.ClientID) error {
	switch registered, known := l.sessions[id]; {
	case registered:
		return nil
	case known:
		return fail(object.KindSessionEnded)
	}
	return fail(object.KindPrecondition)
}

func (c *fakeClient) Session() object.ClientID {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	return c.id
}

func (c *fakeClient) NewSession() error {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	c.f.locks.count++
	binary.BigEndian.PutUint64(c.id[:], c.f.locks.count)
	return nil
}

func (c *fakeClient) OpenLease(ctx context.Context) (time.Duration, error) {
	unlock, err := c.f.begin(ctx, "open lease")
	if err != nil {
		return 0, err
	}
	defer unlock()
	if _, known := c.f.locks.sessions[c.id]; !known {
		c.f.locks.sessions[c.id] = true
	}
	return c.f.locks.lease, c.f.locks.active(c.id)
}

func (c *fakeClient) RenewLease(ctx context.Context) (time.Duration, error) {
	unlock, err := c.f.begin(ctx, "renew lease")
	if err != nil {
		return 0, err
	}
	defer unlock()
	return c.f.locks.lease, c.f.locks.active(c.id)
}

func (c *fakeClient) CloseLease(ctx context.Context) error {
	unlock, err := c.f.begin(ctx, "close lease")
	if err != nil {
		return err
	}
	defer unlock()
	c.f.locks.end(c.id)
	return nil
}

func (c *fakeClient) TestLock(ctx context.Context, ino object.InodeID, l object.Lock) (*object.Lock, error) {
	unlock, err := c.f.begin(ctx, "test lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	l.Session = c.id
	return copyLock(object.LockInTheWay(c.f.locks.held[ino], &l)), nil
}

func copyLock(l *object.Lock) *object.Lock {
	if l == nil {
		return nil
	}
	c := *l
	return &c
}

func (c *fakeClient) Locking(ino object.InodeID, l object.Lock) fs.Locking {
	l.Session = c.Session()
	return &fakeLocking{f: c.f, ino: ino, lock: l}
}

// fakeLocking is one request, with one result.
type fakeLocking struct {
	f    *Fake
	ino  object.InodeID
	lock object.Lock
	over bool // decided
	done bool // and it happened
}

func (l *fakeLocking) Done() {}

func (l *fakeLocking) Try(ctx context.Context) (bool, *object.Lock, error) {
	granted, conflict, err := l.try(ctx)
	l.over = l.over || err == nil
	l.f.mu.Lock()
	after := l.f.after
	l.f.mu.Unlock()
	if after != nil && err == nil {
		if err := after(ctx, "lock"); err != nil {
			return false, nil, err
		}
	}
	return granted, conflict, err
}

func (l *fakeLocking) try(ctx context.Context) (granted bool, conflict *object.Lock, err error) {
	unlock, err := l.f.begin(ctx, "lock")
	if err != nil {
		return false, nil, err
	}
	defer unlock()
	locks := &l.f.locks
	if err := locks.active(l.lock.Session); err != nil || l.over {
		return l.done, nil, err
	}
	list := locks.held[l.ino]
	if l.lock.Class == object.LockFlock { // who changes the type gives the old one up first
		var some bool
		if list, some = object.WithoutLock(list, &l.lock); some {
			locks.free()
		}
	}
	conflict = copyLock(object.LockInTheWay(list, &l.lock))
	if conflict == nil {
		list = object.WithLock(list, &l.lock)
		l.over, l.done = true, true
	}
	locks.held[l.ino] = list
	return l.done, conflict, nil
}

func (l *fakeLocking) Wait(ctx context.Context) (bool, error) {
	for {
		l.f.mu.Lock()
		freed := l.f.locks.freed
		l.f.mu.Unlock()
		if granted, _, err := l.try(ctx); granted || err != nil {
			return granted, err
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return false, object.WithOp(ctx.Err(), "lock", "", "")
		}
	}
}

func (l *fakeLocking) Unlock(ctx context.Context) error {
	unlock, err := l.f.begin(ctx, "unlock")
	if err != nil {
		return err
	}
	defer unlock()
	if err := l.f.locks.active(l.lock.Session); err != nil || l.over {
		return err
	}
	l.over, l.done = true, true
	l.f.locks.held[l.ino], _ = object.WithoutLock(l.f.locks.held[l.ino], &l.lock)
	l.f.locks.free()
	return nil
}

func (l *fakeLocking) Cancel(ctx context.Context) (bool, error) {
	unlock, err := l.f.begin(ctx, "cancel lock")
	if err != nil {
		return false, err
	}
	defer unlock()
	l.over = true
	return l.done, l.f.locks.active(l.lock.Session)
}
