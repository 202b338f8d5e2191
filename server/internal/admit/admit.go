// Package admit decides when a request runs, for REST and S3 alike: it shares the request slots and the
// memory for documents among the users, and enforces their rates. See internal/fair/DESIGN.md.
package admit

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// slot is the units of one request. A transfer that has lasted slowAfter keeps only one: it mostly
	// waits for its client, and its buffers have budgets of their own.
	slot      = 3
	slowAfter = 500 * time.Millisecond

	// slotTimeout is below the five seconds after which a client tries another node.
	slotTimeout = 4 * time.Second
	turnTimeout = 20 * time.Second
)

// Class says what may delay a request.
type Class uint8

// The classes of requests.
const (
	// Ordinary requests wait for turns, and count against the rates.
	Ordinary Class = iota
	// Monitoring requests take no turns, so a dashboard does not count as a user who needs protection.
	Monitoring
	// Flush requests may carry what another client waits for. They are served at once, on credit.
	Flush
	// Urgent requests renew or return something. They are served at once, and no rate counts them.
	Urgent
)

// Controller admits the requests of one server. It is safe for concurrent use.
type Controller struct {
	unidentified *fair.Pool // slots of requests whose user is not known yet
	slots        *fair.Pool
	documents    *fair.Pool   // bytes
	inTransit    atomic.Int64 // those of them that clients are sending or receiving
	turns        *fair.Scheduler
	limiters     cache.LRU[string, *ledger] // by user
	throttled    atomic.Int64
}

// New returns a controller that gives one user up to maxRequests slots.
func New(maxRequests int) *Controller {
	n := int64(min(maxRequests, 1<<30))
	return &Controller{unidentified: fair.NewPool(n*slot, 0), slots: fair.NewPool(n*slot, n/4*slot),
		documents: fair.NewPool(documentMemory, documentMemory/2), turns: fair.NewScheduler(),
		limiters: cache.NewLRU[string, *ledger](maxLimiters)}
}

// SlotsInUse returns the number of slots that users hold.
func (c *Controller) SlotsInUse() float64 {
	used, _ := c.slots.Usage()
	return float64(used) / slot
}

// Scheduler returns the scheduler in which requests take their turns.
func (c *Controller) Scheduler() *fair.Scheduler { return c.turns }

// Waiting returns the number of requests, and of their steps, that wait for a turn.
func (c *Controller) Waiting() float64 { return float64(c.turns.Waiting()) }

// Throttled returns the number of requests that a user's rate has refused.
func (c *Controller) Throttled() float64 { return float64(c.throttled.Load()) }

// Request is the context of a request, and what that holds. BeforeRead and Moved may be called
// from any goroutine, and the other methods from that of the handler.
type Request struct {
	fair.Request
	c      *Controller
	http   *http.Request
	writer writer
	class  Class

	caller    Caller
	queue     string // the user's name in the pools
	ended     bool
	document  int64 // bytes that it holds of Controller.documents
	inTransit int64 // its part of Controller.inTransit

	mu        sync.Mutex // guards the fields below
	pool      *fair.Pool // of its slot
	holder    string     // its name there
	held      int64
	slow      *time.Timer // nil unless it is a transfer
	moved     int64       // bytes of file data
	limiter   *limiter    // nil if the user has no limit
	unmetered bool
	onCredit  bool // Enter sets it before any transfer
}

type requestKey struct{}

// Value implements context.Context.
func (r *Request) Value(key any) any {
	if key == (requestKey{}) {
		return r
	}
	return r.Request.Value(key)
}

// Of returns the Request of a context. It is nil for a stream or a probe, which the methods that
// handlers call allow.
func Of(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}

// Begin admits a request as far as its authentication. Call End, also after an error.
func (c *Controller) Begin(g *gin.Context, class Class) (*Request, error) {
	r := &Request{c: c, http: g.Request, class: class}
	r.Context, r.writer = g.Request.Context(), writer{g.Writer, r}
	// In place, because net/http looks at the body that a handler leaves in this very request.
	*g.Request, g.Writer = *g.Request.WithContext(r), &r.writer
	return r, r.takeSlot(c.unidentified)
}

// Caller is an authenticated user, or with an empty name all anonymous clients.
type Caller struct {
	User string
	// Queue, if not empty, replaces User in the queues, but not for the rates.
	Queue string
	// Rules tells apart those of a user's sessions whose rates may differ.
	Rules uint64
	// Rates returns the user's current limits. It may be nil.
	Rates func() Rates
	// ReportPace adds credit.Header to the response, and lets a user's request ask for credit.
	ReportPace bool
	// MovesData says that the route is for the file data of a client on credit.
	MovesData bool
}

// Enter waits until a request of this caller may run. Its errors are KindOverload, or the context's.
func (r *Request) Enter(caller Caller) error {
	r.keepOfSlot(0)
	r.keepDocument(0)
	r.caller, r.queue = caller, cmp.Or(caller.Queue, caller.User)
	r.onCredit = r.class == Flush || caller.ReportPace && caller.User != "" && asksForCredit(r.http)
	if r.class >= Flush {
		r.queue = fair.Lane(r.queue, "urgent")
	} else if asksForCredit(r.http) {
		r.queue = fair.Lane(r.queue, "mount") // an unlock may be waiting for this flush
	}
	r.SetUser(r.queue)
	r.SetOwner(caller.User)
	if err := r.checkRates(); err != nil {
		return err
	}
	if err := r.takeSlot(r.c.slots); err != nil {
		return err
	}
	return r.takeTurn()
}

func (r *Request) takeTurn() error {
	cost := fair.Commit
	if r.isRead() {
		cost = fair.Compute
	}
	if r.class == Ordinary && !r.Schedule(r.c.turns, cost, turnTimeout) {
		return r.overload("the node is busy, and this user's earlier requests have used its share for %v", turnTimeout)
	}
	return nil
}

func (r *Request) isRead() bool {
	return r.http.Method == http.MethodGet || r.http.Method == http.MethodHead
}

// End releases what the request holds.
func (r *Request) End() {
	r.ended = true
	r.setInTransit(0)
	fair.Yield(r)
	r.keepOfSlot(0)
	r.keepDocument(0)
}

func (r *Request) takeSlot(pool *fair.Pool) error {
	if pool.AcquireWithin(r, r.queue, slot, slotTimeout) != nil {
		return r.overload("the server has reached its limit of %d requests in flight", pool.Capacity()/slot)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pool, r.holder, r.held = pool, r.queue, slot
	return nil
}

// keepOfSlot releases all but n units of the slot.
func (r *Request) keepOfSlot(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held > n {
		r.pool.Release(r.holder, r.held-n)
		r.held = n
	}
	if n == 0 && r.slow != nil {
		r.slow.Stop()
		r.slow = nil
	}
}

// overload returns the error of a wait that has ended in vain.
func (r *Request) overload(format string, args ...any) error {
	if err := r.Err(); err != nil {
		return &object.Error{Kind: object.KindCanceled, Err: err}
	}
	return object.Errorf(object.KindOverload, format, args...)
}
