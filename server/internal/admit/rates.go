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
	// overdraft times as much is lent for requests that other clients wait for.
	overdraft = 4
	// wholeOnCredit is more than a mount or a mirror moves in one request. A transfer that is longer loses its
	// credit once the overdraft is used up.
	wholeOnCredit = 32 << 20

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

// asksForCredit reports whether a request's client keeps to the rates by itself.
func asksForCredit(r *http.Request) bool { return prefers(r, credit.Prefer) }

func prefers(r *http.Request, what string) bool {
	return slices.ContainsFunc(r.Header["Prefer"], func(v string) bool { return strings.Contains(v, what) })
}

// loan is the debt up to which a request is served at once. It is zero for one that is not on credit.
type loan struct{ requests, bytes int64 }

func (r *Request) loan() loan {
	switch {
	case !r.onCredit:
		return loan{}
	case r.class == Flush || prefers(r.http, credit.PreferOverdraft):
		return loan{overdraft * requestCredit, overdraft * byteCredit}
	case r.caller.MovesData:
		return loan{requestCredit, byteCredit}
	}
	return loan{requestCredit, overdraft * byteCredit} // it may still carry some data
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
	exceeded, delay := l.admit(r.loan())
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
	book, found := c.limiters.Get(caller.User)
	if !found {
		book = new(ledger)
		if first, found, _ := c.limiters.PeekOrAdd(caller.User, book); found {
			book = first
		}
	}
	return book.limiter(caller.Rules, rates)
}

// ledger is what one user has used. It counts time and not units, so sessions with different rates can
// share it: each pays at its own rate, and together they stay within the highest.
type ledger struct {
	mu                        sync.Mutex // guards the fields below
	requests, bytes, refusals clocks
	limiters                  map[uint64]*limiter // by Caller.Rules
}

// limiter returns the limiter of the sessions with some rules. A change of their rates forgives the debt.
func (b *ledger) limiter(rules uint64, rates Rates) *limiter {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.limiters[rules]
	if l != nil && rates == (Rates{l.requests.perSecond, l.bytes.perSecond}) {
		return l
	}
	if l != nil || b.limiters == nil {
		b.requests, b.bytes, b.limiters = clocks{}, clocks{}, map[uint64]*limiter{}
	}
	l = &limiter{&b.mu, newMeter(rates.Requests, &b.requests), newMeter(rates.Bytes, &b.bytes), newMeter(refusalsPerSecond, &b.refusals)}
	b.limiters[rules] = l
	return l
}

// limiter charges a ledger at some rates. It is safe for concurrent use.
type limiter struct {
	mu                        *sync.Mutex // the ledger's
	requests, bytes, refusals meter
}

// admit counts a request. Otherwise it names the limit, and says how long to delay the refusal.
func (l *limiter) admit(lent loan) (exceeded string, delay time.Duration) {
	onCredit := lent != loan{}
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case onCredit && l.bytes.debt(now) > l.bytes.cost(lent.bytes), !onCredit && l.bytes.paced.Sub(now) > maxBacklog:
		exceeded = fmt.Sprint(l.bytes.perSecond, " bytes")
	case onCredit && l.requests.debt(now) <= l.requests.cost(lent.requests):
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

// isOverdrawn reports whether the debt of bytes exceeds all that is lent.
func (l *limiter) isOverdrawn() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes.debt(time.Now()) > l.bytes.cost(overdraft*byteCredit)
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
	perSecond int64 // 0 is no limit
	*clocks
}

type clocks struct {
	all   time.Time // when all traffic is paid for
	paced time.Time // when the traffic that is not on credit may go on; never after all
}

func newMeter(perSecond int64, shared *clocks) meter {
	if perSecond == 0 { // the debt of the user's other sessions does not hold it up
		shared = new(clocks)
	}
	return meter{perSecond, shared}
}

func (m *meter) cost(n int64) time.Duration {
	if m.perSecond == 0 {
		return 0
	}
	return time.Duration(min(float64(n)/float64(m.perSecond)*float64(time.Second), 1<<61)) // sums must not overflow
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
	if before := *m.clocks; m.perSecond > 0 && m.charge(now, 1, false) > 0 {
		*m.clocks = before
		return false
	}
	return true
}
