// Package fair shares a node among its users: a Pool shares slots or memory, and a Scheduler the
// processors. A request's context names its user. DESIGN.md explains the rules.
package fair

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"sync"
	"time"
)

// Pool is a weighted semaphore that serves the user who holds least first, and each user's waiters
// in order. One user can hold the whole capacity, for as long as its clients like, so users who hold
// little can also draw on a reserve. It is safe for concurrent use.
type Pool struct {
	capacity, reserve int64

	mu       sync.Mutex // guards the fields below, and the accounts
	used     int64
	accounts map[string]*account // of the users who hold or wait
	queued   []*account          // those with waiters, longest unserved first
	spare    *account            // saves an allocation for each request of a lone client
}

// account is one user's part of a Pool.
type account struct {
	user    string
	held    int64
	waiters list.List // of *waiter
}

type waiter struct {
	n       int64
	granted chan struct{}
}

// NewPool returns a pool that lends at most capacity+reserve units. reserve must not exceed capacity.
func NewPool(capacity, reserve int64) *Pool {
	return &Pool{capacity: capacity, reserve: reserve, accounts: map[string]*account{}}
}

// Capacity returns the most that one user can hold.
func (p *Pool) Capacity() int64 { return p.capacity }

// Usage returns the units that are held, and whether a call of Acquire is blocked.
func (p *Pool) Usage() (used int64, contended bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used, len(p.queued) > 0
}

// Held returns the units that a user holds.
func (p *Pool) Held(user string) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.account(user)
	defer p.dropIfIdle(a)
	return a.held
}

// TryAcquire takes n units if that needs no wait.
func (p *Pool) TryAcquire(user string, n int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.account(user)
	defer p.dropIfIdle(a)
	return p.tryTake(a, n)
}

// Acquire takes n units, which must not exceed the capacity. It fails with ctx's error.
func (p *Pool) Acquire(ctx context.Context, user string, n int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.account(user)
	if p.tryTake(a, n) {
		return nil
	}
	w := &waiter{n: n, granted: make(chan struct{})}
	place := a.waiters.PushBack(w)
	if a.waiters.Len() == 1 {
		p.queued = append(p.queued, a)
	}
	if await(ctx, &p.mu, w.granted) {
		return nil
	}
	if a.waiters.Remove(place); a.waiters.Len() == 0 {
		p.dequeue(a)
	}
	p.dropIfIdle(a)
	p.dispatch()
	return ctx.Err()
}

// AcquireWithin is Acquire with a timeout, whose timer starts only if the call must wait. The request
// in ctx then gives up its turn.
func (p *Pool) AcquireWithin(ctx context.Context, user string, n int64, timeout time.Duration) error {
	if p.TryAcquire(user, n) {
		return nil
	}
	Yield(ctx)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return p.Acquire(ctx, user, n)
}

// Release returns n of a user's units.
func (p *Pool) Release(user string, n int64) {
	if n == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.account(user)
	if a.held < n {
		panic("fair: a user released more than it held")
	}
	a.held, p.used = a.held-n, p.used-n
	p.dropIfIdle(a)
	p.dispatch()
}

func (p *Pool) account(user string) *account {
	a := p.accounts[user]
	if a == nil {
		if a, p.spare = p.spare, nil; a == nil {
			a = new(account)
		}
		a.user, p.accounts[user] = user, a
	}
	return a
}

func (p *Pool) dropIfIdle(a *account) {
	if a.held == 0 && a.waiters.Len() == 0 {
		delete(p.accounts, a.user)
		p.spare = a
	}
}

// tryTake is take for a new call, which passes only the waiters of users who hold more.
func (p *Pool) tryTake(a *account, n int64) bool {
	return (len(p.queued) == 0 || a.held < p.next().held) && p.take(a, n)
}

// take lends n units if they fit. Of the reserve, a user gets one acquisition, or up to half as much
// as remains, so each further user finds some.
func (p *Pool) take(a *account, n int64) bool {
	free := p.capacity + p.reserve - p.used
	fits := p.used+n <= p.capacity || 2*(a.held+n) <= free || a.held == 0 && n <= free
	if fits {
		a.held, p.used = a.held+n, p.used+n
	}
	return fits
}

// next returns the queued user who holds least.
func (p *Pool) next() *account {
	return slices.MinFunc(p.queued, func(a, b *account) int { return cmp.Compare(a.held, b.held) })
}

func (p *Pool) dequeue(a *account) {
	p.queued = slices.DeleteFunc(p.queued, func(other *account) bool { return other == a })
}

// dispatch serves waiters until the next one does not fit.
func (p *Pool) dispatch() {
	for len(p.queued) > 0 {
		a := p.next()
		w := a.waiters.Front().Value.(*waiter)
		if !p.take(a, w.n) {
			return
		}
		close(w.granted)
		a.waiters.Remove(a.waiters.Front())
		if p.dequeue(a); a.waiters.Len() > 0 {
			p.queued = append(p.queued, a)
		}
	}
}

// await unlocks mu until granted is closed or ctx ends, and then reports whether it is closed.
func await(ctx context.Context, mu *sync.Mutex, granted <-chan struct{}) bool {
	mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
	}
	mu.Lock()
	select {
	case <-granted:
		return true
	default:
		return false
	}
}
