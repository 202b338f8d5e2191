package fair

import (
	"context"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// stepTimeout bounds the wait of a request that has begun, which then proceeds without a turn. A
	// flood whose queue is longer than that is not held back at all.
	stepTimeout = 20 * time.Second
	// laneStepTimeout takes its place in a mount's lane, so that the mount never takes the node for dead.
	laneStepTimeout = 3 * time.Second
)

// Request is the context of a user's request. Work without one belongs to the user "", and takes no
// turns.
type Request struct {
	context.Context

	user, owner atomic.Pointer[string]
	scheduler   atomic.Pointer[Scheduler]
	first       atomic.Pointer[Turn]
}

type requestKey struct{}

// Value implements context.Context.
func (r *Request) Value(key any) any {
	if key == (requestKey{}) {
		return r
	}
	return r.Context.Value(key)
}

func requestOf(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}

const laneSeparator = "\x00"

// Lane returns the name for those of a user's requests that must not queue behind the others. To a Pool
// it is another user. In a Scheduler it has its own queue for the user's window.
func Lane(user, lane string) string { return user + laneSeparator + lane }

func isLane(user string) bool { return strings.Contains(user, laneSeparator) }

// SetUser names the request's user.
func (r *Request) SetUser(name string) { r.user.Store(&name) }

// Schedule waits for the request's first turn, which lasts until Step or Yield. It reports whether it
// has got one.
func (r *Request) Schedule(s *Scheduler, cost Cost, timeout time.Duration) bool {
	t := s.Take(r, User(r), cost, timeout)
	r.scheduler.Store(s)
	r.first.Swap(t).End()
	return t != nil
}

// SetOwner names the user who has authenticated the request. Unlike that of SetUser, it is never a lane or a
// stand-in for anonymous clients.
func (r *Request) SetOwner(name string) { r.owner.Store(&name) }

// Owner returns the name of SetOwner, or "". It is for what a user keeps beyond a request.
func Owner(ctx context.Context) string {
	if r := requestOf(ctx); r != nil {
		if name := r.owner.Load(); name != nil {
			return *name
		}
	}
	return ""
}

// User returns the user for whom ctx works.
func User(ctx context.Context) string {
	if r := requestOf(ctx); r != nil {
		if name := r.user.Load(); name != nil {
			return *name
		}
	}
	return ""
}

// Step waits for a turn for one part of a long request, such as a chunk. The first part inherits the
// request's own. The caller must End the result, which may be nil.
func Step(ctx context.Context, cost Cost) *Turn {
	r := requestOf(ctx)
	if r == nil {
		return nil
	}
	t := r.first.Swap(nil)
	if s := r.scheduler.Load(); t == nil && s != nil {
		user, timeout := User(r), stepTimeout
		if isLane(user) {
			timeout = laneStepTimeout
		}
		t = s.Take(ctx, user, cost, timeout)
	}
	return t
}

// ReceivesInTurns reports whether a request must have a turn to receive a chunk. A user alone delays
// nobody. A mount sends few bodies at a time, and several waits in a row would outlast its timeout.
func ReceivesInTurns(ctx context.Context) bool {
	r := requestOf(ctx)
	if r == nil || isLane(User(r)) {
		return false
	}
	s := r.scheduler.Load()
	return s != nil && s.Shared()
}

// Yield ends a request's first turn, because it has ended or is about to wait.
func Yield(ctx context.Context) {
	if r := requestOf(ctx); r != nil {
		r.first.Swap(nil).End()
	}
}
