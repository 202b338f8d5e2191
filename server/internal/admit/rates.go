package admit

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxLimiters bounds the users whose rates are tracked.
	maxLimiters = 10_000
	// burst is the time whose allowance an idle user saves up.
	burst = time.Second
	// maxBacklog is how far a user's transfers may be behind before new requests are refused.
	maxBacklog = time.Second
	// maxPause bounds the gap between two pieces of a body, so that no client times out.
	maxPause = 2 * time.Second

	// The debt up to which requests are served on credit. It covers what mounts can have buffered.
	requestCredit, byteCredit = 1 << 14, 1 << 30

	// A client that retries at once gets only refusalsPerSecond refusals without a delay. That is shorter
	// than the second for which clients wait for "100 Continue".
	refusalsPerSecond, refusalDelay = 100, 500 * time.Millisecond
)

// Rates are a user's limits on one node, per second. 0 is no limit.
type Rates struct{ Requests, Bytes int64 }

// throttled is the cause of a refusal by a user's rate.
type throttled string

func (t throttled) Error() string { return string(t) }

// IsThrottled reports whether err is a refusal by a user's rate, and so no fault of the node.
func IsThrottled(err error) bool {
	_, is := errors.AsType[throttled](err)
	return is
}

// AsksForCredit reports whether a request's client keeps to the rates by itself.
func AsksForCredit(r *http.Request) bool {
	return slices.ContainsFunc(r.Header["Prefer"], func(v string) bool { return strings.Contains(v, credit.Prefer) })
}

// checkRates counts the request, or refuses it.
func (r *Request) checkRates() error {
	l := r.c.limiterOf(r.caller)
	r.mu.Lock()
	r.limiter = l
	r.mu.Unlock()
	if l == nil || r.class == Urgent {
		return nil
	}
	exceeded, delay := l.admit(r.onCredit, strings.HasSuffix(r.http.URL.Path, "/content"))
	if exceeded == "" {
		return nil
	}
	if r.c.throttled.Add(1); delay > 0 {
		_ = wait.Sleep(r, delay) // it is refused either way
	}
	who := "user " + r.caller.User + " has"
	if r.caller.User == "" {
		who = "anonymous clients have"
	}
	return &object.Error{Kind: object.KindOverload, Err: throttled(who + " reached the limit of " + exceeded + " a second on this node")}
}

// limiterOf returns a caller's limiter with its current rates, or nil if it has none.
func (c *Controller) limiterOf(caller Caller) *limiter {
	if caller.Rates == nil {
		return nil
	}
	rates := caller.Rates()
	if rates == (Rates{}) {
		return nil
	}
	key := limiterKey{caller.User, rates}
	if l, found := c.limiters.Get(key); found {
		return l
	}
	l := &limiter{requests: meter{perSecond: rates.Requests}, bytes: meter{perSecond: rates.Bytes}, refusals: meter{perSecond: refusalsPerSecond}}
	if first, found, _ := c.limiters.PeekOrAdd(key, l); found {
		return first
	}
	return l
}

// limiterKey has the rates, so that a change of them forgives the debt.
type limiterKey struct {
	user  string
	rates Rates
}

// limiter has the meters of one user. It is safe for concurrent use.
type limiter struct {
	mu                        sync.Mutex // guards the meters
	requests, bytes, refusals meter
}

// admit counts a request. Otherwise it names the limit, and says how long to delay the refusal.
func (l *limiter) admit(onCredit, movesData bool) (exceeded string, delay time.Duration) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case onCredit && movesData && l.bytes.debt(now) > l.bytes.cost(byteCredit), !onCredit && l.bytes.paced.Sub(now) > maxBacklog:
		exceeded = fmt.Sprint(l.bytes.perSecond, " bytes")
	case onCredit && l.requests.debt(now) <= l.requests.cost(requestCredit):
		l.requests.charge(now, 1, true)
		return "", 0
	case l.requests.tryCharge(now):
		return "", 0
	default:
		exceeded = fmt.Sprint(l.requests.perSecond, " requests")
	}
	if !l.refusals.tryCharge(now) {
		delay = refusalDelay
	}
	return exceeded, delay
}

func (l *limiter) chargeBytes(n int64, onCredit bool) (pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes.charge(time.Now(), n, onCredit)
}

// piece returns how many bytes a transfer moves between two pauses. Those are bounded, so the pieces
// shrink while many transfers build up a backlog.
func (l *limiter) piece() int {
	const least, most = 4 << 10, 1 << 20
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes.perSecond == 0 {
		return most
	}
	halvings := max(time.Until(l.bytes.paced), 0) / (maxPause / 16)
	return int(max(min(l.bytes.perSecond/64, most)>>halvings, least))
}

func (l *limiter) pace() credit.Pace {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	return credit.Pace{RequestsWait: l.requests.debt(now), BytesWait: l.bytes.debt(now), RequestsPerSecond: l.requests.perSecond, BytesPerSecond: l.bytes.perSecond}
}

// meter is a token bucket in the form of a virtual clock, which can run into debt. Traffic that is not
// on credit has a second clock, which assures it half of the rate: it would otherwise starve behind the
// debt of the user's mounts.
type meter struct {
	perSecond int64     // 0 is no limit
	all       time.Time // when all traffic is paid for
	paced     time.Time // when the traffic that is not on credit may go on; never after all
}

func (m *meter) cost(n int64) time.Duration {
	if m.perSecond == 0 {
		return 0
	}
	return time.Duration(float64(n) / float64(m.perSecond) * float64(time.Second))
}

func (m *meter) debt(now time.Time) time.Duration { return max(m.all.Sub(now), 0) }

// charge counts n units, and returns how long they must wait.
func (m *meter) charge(now time.Time, n int64, onCredit bool) time.Duration {
	all := max(m.all.Sub(now), -burst) + m.cost(n)
	if m.all = now.Add(all); onCredit {
		return 0
	}
	paced := min(max(m.paced.Sub(now), -2*burst)+2*m.cost(n), all)
	m.paced = now.Add(paced)
	return paced
}

// tryCharge counts one unit if it need not wait.
func (m *meter) tryCharge(now time.Time) bool {
	after := *m
	if m.perSecond > 0 && after.charge(now, 1, false) > 0 {
		return false
	}
	*m = after
	return true
}
