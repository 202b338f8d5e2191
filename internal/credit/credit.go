// Package credit lets a mount keep to its user's limits by itself. Nodes serve its requests at once and
// report the debt, and the mount delays the next calls of its programs. So no limit delays a flush that
// another client waits for, and none makes a request miss its deadline.
package credit

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	// Prefer is the value of the Prefer header that asks for credit.
	Prefer = "credit"
	// Header has a Pace, on the REST responses to a user with a limit.
	Header = "Bucketdb-Pace"
	// Path is the route that responds with only that header.
	Path = "/pace"

	paceFormat = "requests-wait=%d, bytes-wait=%d, bytes-rate=%d"

	// writeBurst bounds the bytes that programs write before a node has reported them.
	writeBurst = 8 << 20
	// refreshInterval is how often a paused mount asks whether the limit has changed.
	refreshInterval = 2 * time.Second
)

// Pace is a user's debt at one node.
type Pace struct {
	RequestsWait, BytesWait time.Duration // until the user is within each limit again
	BytesPerSecond          int64         // 0 is no limit
}

// String returns the value of Header, whose waits are in milliseconds.
func (p Pace) String() string {
	return fmt.Sprintf(paceFormat, p.RequestsWait.Milliseconds(), p.BytesWait.Milliseconds(), p.BytesPerSecond)
}

// Parse reverses Pace.String.
func Parse(header string) (_ Pace, ok bool) {
	var requests, bytes uint32
	var perSecond int64
	if header == "" {
		return Pace{}, false
	}
	if _, err := fmt.Sscanf(header, paceFormat, &requests, &bytes, &perSecond); err != nil || perSecond < 0 {
		return Pace{}, false
	}
	return Pace{time.Duration(requests) * time.Millisecond, time.Duration(bytes) * time.Millisecond, perSecond}, true
}

// Refresh asks a node for the current Pace, which is zero if the user has no limit.
type Refresh func(context.Context) (Pace, error)

// Account is a mount's debt. Its zero value has none, and it is safe for concurrent use.
type Account struct {
	limited atomic.Bool

	mu              sync.Mutex // guards the fields below
	requests, bytes time.Time  // when each debt is paid at all nodes
	perSecond       int64
	writes          *rate.Limiter // nil without a limit on bytes
	refresh         Refresh
	refreshed       time.Time
}

type accountKey struct{}

// With returns a context whose requests are served on a's credit.
func With(ctx context.Context, a *Account) context.Context {
	return context.WithValue(ctx, accountKey{}, a)
}

// Of returns the account of a context, or nil.
func Of(ctx context.Context) *Account {
	a, _ := ctx.Value(accountKey{}).(*Account)
	return a
}

// isLimited reports whether a node has reported a limit. a may be nil.
func (a *Account) isLimited() bool { return a != nil && a.limited.Load() }

// Note records a node's report.
func (a *Account) Note(p Pace, refresh Refresh) {
	now := time.Now()
	a.limited.Store(true)
	a.mu.Lock()
	defer a.mu.Unlock()
	if p.BytesPerSecond != a.perSecond { // the nodes have forgiven the debt
		if a.perSecond, a.bytes, a.writes = p.BytesPerSecond, now, nil; a.perSecond > 0 {
			a.writes = rate.NewLimiter(rate.Limit(a.perSecond), int(max(writeBurst, min(a.perSecond, 1<<30))))
		}
	}
	a.requests = now.Add(max(a.requests.Sub(now), p.RequestsWait))
	a.bytes = now.Add(max(a.bytes.Sub(now), p.BytesWait))
	a.refresh, a.refreshed = refresh, now
}

// AwaitCall waits until a program may make another call, or ctx ends.
func (a *Account) AwaitCall(ctx context.Context) error {
	if !a.isLimited() {
		return nil
	}
	a.mu.Lock()
	pause := time.Until(a.requests)
	a.mu.Unlock()
	return sleep(ctx, pause)
}

// AwaitData waits until a program may read, or write so many bytes, or ctx ends.
func (a *Account) AwaitData(ctx context.Context, written int) error {
	if !a.isLimited() {
		return nil
	}
	a.mu.Lock()
	pause, perSecond := max(time.Until(a.bytes), time.Until(a.requests)), a.perSecond
	if written > 0 && a.writes != nil {
		pause = max(pause, a.writes.ReserveN(time.Now(), min(written, writeBurst)).Delay())
	}
	a.mu.Unlock()
	for end := time.Now().Add(pause); time.Now().Before(end) && a.currentRate(ctx) == perSecond; {
		if err := sleep(ctx, min(time.Until(end), refreshInterval)); err != nil {
			return err
		}
	}
	return nil
}

// currentRate returns the limit on bytes, which it asks for if no node has reported it lately.
func (a *Account) currentRate(ctx context.Context) int64 {
	a.mu.Lock()
	perSecond, refresh, stale := a.perSecond, a.refresh, time.Since(a.refreshed) >= refreshInterval
	if stale {
		a.refreshed = time.Now()
	}
	a.mu.Unlock()
	if !stale {
		return perSecond
	}
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	defer cancel()
	p, err := refresh(ctx)
	if err != nil {
		return perSecond // the pause ends by itself
	}
	a.Note(p, refresh)
	return p.BytesPerSecond
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 && wait.Sleep(ctx, d) != nil {
		return context.Cause(ctx)
	}
	return nil
}
