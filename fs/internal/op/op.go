// Package op gives each operation of the client its caller and its context: a deadline, a span and
// the credentials of its requests.
package op

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var (
	// ErrInterrupted is the cause with which a frontend cancels a call whose caller stops waiting.
	ErrInterrupted = &object.Error{Kind: object.KindCanceled, Err: errors.New("interrupted by a signal")}
	// ErrStopped is the error of work that the end of the client has cut short.
	ErrStopped = &object.Error{Kind: object.KindUnavailable, Err: errors.New("the mount is shutting down")}
)

// shutdownTimeout bounds each cleanup request. The cluster cleans up by itself eventually.
const shutdownTimeout = 30 * time.Second

// Caller is the identity behind a call. The client asks only what it needs, perhaps after the call
// has returned. A Caller that does not know an answer returns false.
type Caller interface {
	IsRoot() bool
	Owns(n *object.Inode) bool
	InGroupOf(n *object.Inode) bool
	// SeesErrors reports whether the program is sure to see this call's error.
	SeesErrors() bool
}

// CallOf returns the ID of the call that a caller's context, or an operation, belongs to. A frontend that
// has successors gives its contexts a method CallID.
func CallOf(ctx context.Context) calls.ID {
	switch c := ctx.(type) {
	case *operation:
		return CallOf(c.caller)
	case interface{ CallID() calls.ID }:
		return c.CallID()
	}
	return 0
}

// Runner begins operations. It is safe for concurrent use.
type Runner struct {
	// Context ends with the client, and has the values that every request needs.
	Context context.Context
	Timeout time.Duration
	// Before and After, if not nil, are called around each operation with a deadline.
	Before func()
	After  func(ctx context.Context, start time.Time)
	// Credit, if not nil, is the debt that the user's rate limits make calls wait for.
	Credit *credit.Account

	gated atomic.Pointer[context.Context] // Context with the latest gate
}

// SetGate has the mutations of the operations that begin from now on wait at g.
func (r *Runner) SetGate(g sendgate.Gate) { r.gated.Store(new(sendgate.With(r.Context, g))) }

// parent returns the context from which an operation that begins now derives.
func (r *Runner) parent() context.Context {
	if ctx := r.gated.Load(); ctx != nil {
		return *ctx
	}
	return r.Context
}

// Begin returns the context of one operation, and the function that ends it. The context expires at
// Timeout, which begins again whenever the user's rate refuses a request. It is canceled with caller,
// whose values it does not have, but for UserOf. An operation that begins within another is a part of that one. Any
// other first waits for the user's rate limit.
func (r *Runner) Begin(caller context.Context) (context.Context, func()) {
	outer, nested := caller.(*operation)
	if !nested {
		_ = r.Credit.AwaitCall(caller) // if the caller has left, the operation ends at once
	} else if outer.timeout > 0 {
		return outer, func() {}
	}
	return r.begin(caller)
}

// BeginNow is Begin without that wait, for an operation that other clients may be waiting for.
func (r *Runner) BeginNow(caller context.Context) (context.Context, func()) {
	if outer, ok := caller.(*operation); ok && outer.timeout > 0 {
		return outer, func() {}
	}
	return r.begin(caller)
}

// Background is Begin for an operation that no caller waits for.
func (r *Runner) Background() (context.Context, func()) { return r.begin(context.Background()) }

// Shutdown is Background for a cleanup request, which has a short deadline whatever Timeout is.
func (r *Runner) Shutdown() (context.Context, func()) {
	ctx, done := r.begin(context.Background())
	ctx.(*operation).credit = nil // a child relies on an earlier deadline of its parent, so that must not move
	short, stop := context.WithTimeout(ctx, shutdownTimeout)
	return short, func() { stop(); done() }
}

// Wait is Begin without a deadline, for waiting on requests that have their own.
func (r *Runner) Wait(caller context.Context) (context.Context, func()) {
	o := &operation{parent: r.parent(), caller: caller}
	return o, o.end
}

// NoteProgress restarts the timeout of an operation that takes any number of requests, after one of
// them has succeeded. ctx is from Begin.
func NoteProgress(ctx context.Context) {
	if o, ok := ctx.(*operation); ok {
		o.progress.Store(int64(time.Since(o.start)))
	}
}

func (r *Runner) begin(caller context.Context) (context.Context, func()) {
	o := &operation{caller: caller, start: time.Now(), timeout: r.Timeout, credit: r.Credit}
	if r.Before != nil {
		r.Before()
	}
	var span tracing.Span
	o.parent, span = trace(r.parent())
	return o, func() {
		if r.After != nil {
			r.After(o, o.start)
		}
		span.End(context.Cause(o))
		o.end()
	}
}

// trace starts a span named after the function that began the operation: a call such as Lookup,
// or an internal step.
func trace(ctx context.Context) (context.Context, tracing.Span) {
	if !tracing.On() {
		return ctx, tracing.Span{}
	}
	name := "operation"
	if pc, _, _, ok := runtime.Caller(3); ok {
		// package.(*type).name, and .func1 in a closure.
		_, name, _ = strings.Cut(runtime.FuncForPC(pc).Name(), ").")
		name, _, _ = strings.Cut(name, ".")
	}
	return tracing.Root(ctx, tracing.Internal, "mount."+name)
}

// operation is the context of one operation. Starting a timer can wake another thread, which costs
// more than an operation that is served from memory. So the timers start only when something waits
// on Done, or when Err finds that one would have fired. It is safe for concurrent use.
type operation struct {
	parent  context.Context
	caller  context.Context
	start   time.Time
	timeout time.Duration   // 0 for none
	credit  *credit.Account // may be nil

	progress atomic.Int64 // the time.Duration from start to the last NoteProgress

	mu    sync.Mutex // guards changes to the fields below
	ended atomic.Bool
	armed atomic.Pointer[armedOperation]
}

// armedOperation is an operation whose timers are running.
type armedOperation struct {
	context.Context
	stop func()
}

func (o *operation) Deadline() (time.Time, bool) {
	return o.credit.SinceRefusal(o.start.Add(time.Duration(o.progress.Load()))).Add(o.timeout), o.timeout > 0
}

func (o *operation) Done() <-chan struct{} { return o.arm().Done() }

func (o *operation) Err() error {
	if o.armed.Load() == nil && !o.ended.Load() && o.parent.Err() == nil && o.caller.Err() == nil &&
		(o.timeout == 0 || time.Since(o.start) < o.timeout) {
		return nil
	}
	return o.arm().Err()
}

// Value also leads package context to the armed context, for its cause and to attach children.
func (o *operation) Value(key any) any {
	if key == (userKey{}) {
		return UserOf(o.caller)
	}
	if a := o.armed.Load(); a != nil {
		return a.Value(key)
	}
	return o.parent.Value(key)
}

// arm starts the timers, unless they are running.
func (o *operation) arm() *armedOperation {
	if a := o.armed.Load(); a != nil {
		return a
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if a := o.armed.Load(); a != nil {
		return a
	}
	limited, expire := o.parent, func() {}
	if o.timeout > 0 {
		limited, expire = withMovingDeadline(o.parent, o)
	}
	ctx, cancel := context.WithCancelCause(limited)
	a := &armedOperation{ctx, func() { cancel(nil); expire() }}
	if o.caller.Done() != nil {
		if o.caller.Err() != nil {
			cancel(context.Cause(o.caller))
		}
		detach := context.AfterFunc(o.caller, func() { cancel(context.Cause(o.caller)) })
		a.stop = func() { detach(); cancel(nil); expire() }
	}
	if o.ended.Load() {
		a.stop()
	}
	o.armed.Store(a)
	return a
}

// end cancels the context.
func (o *operation) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended.Store(true)
	if a := o.armed.Load(); a != nil {
		a.stop()
	}
}

// Parallel calls do for each item, up to limit at a time. It starts no more after an error, since
// each could wait for its own timeout.
func Parallel[E any](limit int, items []E, do func(E) error) error {
	g, failed := errgroup.WithContext(context.Background())
	g.SetLimit(limit)
	for _, e := range items {
		g.Go(func() error {
			if failed.Err() != nil {
				return nil
			}
			return do(e)
		})
	}
	return g.Wait()
}
