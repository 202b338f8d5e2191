// Package membuf bounds and recycles the mount's buffer memory.
package membuf

import (
	"context"
	"sync"
)

// Limiter bounds a number of bytes. It is safe for concurrent use.
type Limiter struct {
	limit int64

	mu   sync.Mutex    // guards the fields below
	used int64         // exceeds limit only through one oversized request or a negative Release
	peak int64         // the maximum of used
	free chan struct{} // closed and replaced on each release
}

func NewLimiter(limit int64) *Limiter { return &Limiter{limit: limit, free: make(chan struct{})} }

// TryAcquire takes n bytes if they are available.
func (l *Limiter) TryAcquire(n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tryLocked(n)
}

func (l *Limiter) tryLocked(n int64) bool {
	if l.used > 0 && l.used+n > l.limit {
		return false
	}
	l.used += n
	l.peak = max(l.peak, l.used)
	return true
}

// Acquire takes n bytes, waiting until they are available or ctx ends.
func (l *Limiter) Acquire(ctx context.Context, n int64) error {
	for {
		l.mu.Lock()
		ok, free := l.tryLocked(n), l.free
		l.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-free:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Release returns n bytes. A negative n takes bytes regardless of the limit.
func (l *Limiter) Release(n int64) {
	if n == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.used -= n; n < 0 {
		l.peak = max(l.peak, l.used)
		return
	}
	close(l.free)
	l.free = make(chan struct{})
}

// Stats returns the current and the peak usage.
func (l *Limiter) Stats() (used, peak int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.used, l.peak
}
