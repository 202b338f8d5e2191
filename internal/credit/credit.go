// Package credit lets a mount keep to its user's limits by itself. Nodes serve its requests at once and
// report the debt, and the mount delays the next calls of its programs. So no limit delays a flush that
// another client waits for, and none makes a request miss its deadline. A mirror does the same between
// its messages.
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
	// PreferOverdraft also asks for the further credit of requests that other clients wait for.
	PreferOverdraft = Prefer + "=overdraft"
	// Header has a Pace, on the REST responses to a user with a limit.
	Header = "Bucketdb-Pace"
	// Path is the route that responds with only that header.
	Path = "/pace"

	paceFormat = "requests-wait=%d, bytes-wait=%d, requests-rate=%d, bytes-rate=%d"

	// writeBurst bounds the bytes that programs write before a node has reported them.
	writeBurst = 8 << 20
	// refreshInterval is how often a paused mount asks whether the limit has changed.
	refreshInterval = 2 * time.Second
	// hurryAfter is how long a pause may hold up a caller of Hurry.
	hurryAfter = 50 * time.Millisecond
)

// Pace is a user's debt at one node.
type Pace struct {
	RequestsWait, BytesWait           time.Duration // until the user is within each limit again
	RequestsPerSecond, BytesPerSecond int64         // 0 is no limit
}

// String returns the value of Header, whose waits are in milliseconds.
func (p Pace) String() string {
	return fmt.Sprintf(paceFormat, p.RequestsWait.Milliseconds(), p.BytesWait.Milliseconds(), p.RequestsPerSecond, p.BytesPerSecond)
}

// Parse reverses Pace.String.
func Parse(header string) (p Pace, ok bool) {
	var requests, bytes uint32
	if header == "" {
		return Pace{}, false
	}
	if _, err := fmt.Sscanf(header, paceFormat, &requests, &bytes, &p.RequestsPerSecond, &p.BytesPerSecond); err != nil || min(p.RequestsPerSecond, p.BytesPerSecond) < 0 {
		return Pace{}, false
	}
	p.RequestsWait, p.BytesWait = time.Duration(requests)*time.Millisecond, time.Duration(bytes)*time.Millisecond
	return p, true
}

// Refresh asks a node for the current Pace, which is zero if the user has no limit.
type Refresh func(context.Context) (Pace, error)

// Account is a mount's debt. Its zero value has none, and it is safe for concurrent use.
type Account struct {
	limited atomic.Bool
	urged   atomic.Int32              // calls of Urge that are not done
	refused atomic.Pointer[time.Time] // when a rate last refused a request

	mu              sync.Mutex // guards the fields below
	requests, bytes time.Time  // when each debt is paid at all nodes
	rates           [2]int64
	released        chan struct{} // closed to end the current pauses; nil if there is none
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
	if rates := [2]int64{p.RequestsPerSecond, p.BytesPerSecond}; rates != a.rates { // the nodes have forgiven the debt
		if a.rates, a.requests, a.bytes, a.writes = rates, now, now, nil; p.BytesPerSecond > 0 {
			a.writes = rate.NewLimiter(rate.Limit(p.BytesPerSecond), int(max(writeBurst, min(p.BytesPerSecond, 1<<30))))
		}
		a.release()
	}
	a.requests = now.Add(max(a.requests.Sub(now), p.RequestsWait))
	a.bytes = now.Add(max(a.bytes.Sub(now), p.BytesWait))
	a.refresh, a.refreshed = refresh, now
}

// release ends the current pauses. The caller holds a.mu.
func (a *Account) release() {
	if a.released != nil {
		close(a.released)
		a.released = nil
	}
}

// BytesPerSecond returns the limit that a node has last reported, or 0.
func (a *Account) BytesPerSecond() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.rates[1]
}

// Urge has all requests ask for the overdraft until done is called, because another client may be waiting
// for one of them, or for one that is queued behind them. a may be nil.
func (a *Account) Urge() (done func()) {
	if a == nil {
		return func() {}
	}
	a.urged.Add(1)
	return func() { a.urged.Add(-1) }
}

// IsUrged reports whether requests should ask for the overdraft. a may be nil.
func (a *Account) IsUrged() bool { return a != nil && a.urged.Load() > 0 }

// BackOff records that a rate has refused a request, and waits for d. If the request was not urged, the
// wait ends once it is. a may be nil.
func (a *Account) BackOff(ctx context.Context, d time.Duration, urged bool) error {
	if a == nil {
		return wait.Sleep(ctx, d)
	}
	a.refused.Store(new(time.Now()))
	for ; d > 0 && (urged || !a.IsUrged()); d -= hurryAfter {
		if err := wait.Sleep(ctx, min(d, hurryAfter)); err != nil {
			return err
		}
	}
	return nil
}

// SinceRefusal returns the later of start and the last refusal by a rate. A timeout counts from there,
// because a node that refuses is alive. a may be nil.
func (a *Account) SinceRefusal(start time.Time) time.Time {
	if a != nil {
		if at := a.refused.Load(); at != nil && at.After(start) {
			return *at
		}
	}
	return start
}

// Hurry urges the requests and ends all pauses, again and again, unless done is called soon. The debt
// stays.
func (a *Account) Hurry() (done func()) {
	if !a.isLimited() {
		return func() {}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var timer *time.Timer
	var relax func()
	timer = time.AfterFunc(hurryAfter, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if timer != nil {
			if relax == nil {
				relax = a.Urge()
			}
			a.release()
			timer.Reset(hurryAfter)
		}
	})
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		timer.Stop()
		if timer = nil; relax != nil {
			relax()
		}
	}
}

// AwaitCall waits until a program may make another call, or ctx ends.
func (a *Account) AwaitCall(ctx context.Context) error { return a.await(ctx, false, 0) }

// AwaitData waits until a program may read, or write so many bytes, or ctx ends.
func (a *Account) AwaitData(ctx context.Context, written int) error {
	return a.await(ctx, true, written)
}

func (a *Account) await(ctx context.Context, data bool, written int) error {
	if !a.isLimited() {
		return nil
	}
	for end, released := a.beginPause(data, written); time.Now().Before(end); {
		a.refreshIfStale(ctx)
		select {
		case <-time.After(min(time.Until(end), refreshInterval)):
		case <-released:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (a *Account) beginPause(data bool, written int) (end time.Time, released <-chan struct{}) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	pause := a.requests.Sub(now)
	if data {
		pause = max(pause, a.bytes.Sub(now))
	}
	if written > 0 && a.writes != nil {
		pause = max(pause, a.writes.ReserveN(now, min(written, writeBurst)).DelayFrom(now))
	}
	if a.released == nil {
		a.released = make(chan struct{})
	}
	return now.Add(pause), a.released
}

// refreshIfStale asks for the limits if no node has reported them lately.
func (a *Account) refreshIfStale(ctx context.Context) {
	a.mu.Lock()
	refresh, stale := a.refresh, time.Since(a.refreshed) >= refreshInterval
	if stale {
		a.refreshed = time.Now()
	}
	a.mu.Unlock()
	if !stale {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refreshInterval/4)
	defer cancel()
	if p, err := refresh(ctx); err == nil { // otherwise the pause ends by itself
		a.Note(p, refresh)
	}
}
