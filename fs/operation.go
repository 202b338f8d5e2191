package fs

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/tracing"
)

// begin returns the context of one operation, and the function that ends it. The context expires at
// OpTimeout (EIO), or soon after an interrupt (EINTR).
func (c *core) begin(by caller) (context.Context, func()) {
	op := &operation{by: by, start: time.Now(), timeout: c.opts.OpTimeout}
	c.leases.Current() // expire a stale lease first, for example after the machine was suspended
	var span tracing.Span
	op.parent, span = traceOp(c.ctx)
	return op, func() {
		c.metrics.observe(op, op.start)
		span.End(context.Cause(op))
		op.end()
	}
}

// traceOp starts a span named after the function that called begin: a FUSE handler such as Lookup,
// or an internal step.
func traceOp(ctx context.Context) (context.Context, tracing.Span) {
	if !tracing.On() {
		return ctx, tracing.Span{}
	}
	name := "operation"
	if pc, _, _, ok := runtime.Caller(2); ok {
		// package.(*type).name, and .func1 in a closure.
		_, name, _ = strings.Cut(runtime.FuncForPC(pc).Name(), ").")
		name, _, _ = strings.Cut(name, ".")
	}
	return tracing.Root(ctx, tracing.Internal, "mount."+name)
}

// beginShutdown returns the context for cleanup requests at unmount. It has a deadline even if
// OpTimeout is Forever, because the cluster cleans up by itself eventually.
func (c *core) beginShutdown() (context.Context, func()) {
	ctx, done := c.begin(caller{})
	short, stop := context.WithTimeout(ctx, DefaultOpTimeout)
	return short, func() { stop(); done() }
}

// operation is the context of one operation. Starting a timer can wake another thread, which costs
// more than an operation that is served from memory. So the timers start only when something waits
// on Done, or when Err finds that one would have fired. It is safe for concurrent use.
type operation struct {
	parent  context.Context
	by      caller
	start   time.Time
	timeout time.Duration

	mu    sync.Mutex // guards changes to the fields below
	ended atomic.Bool
	armed atomic.Pointer[armedOperation]
}

// armedOperation is an operation whose timers are running.
type armedOperation struct {
	context.Context
	stop func()
}

func (op *operation) Deadline() (time.Time, bool) { return op.start.Add(op.timeout), true }

func (op *operation) Done() <-chan struct{} { return op.arm().Done() }

func (op *operation) Err() error {
	if op.armed.Load() == nil && !op.ended.Load() && op.parent.Err() == nil &&
		time.Since(op.start) < min(signalAfter, op.timeout) {
		return nil
	}
	return op.arm().Err()
}

// Value also leads package context to the armed context, for its cause and to attach children.
func (op *operation) Value(key any) any {
	if a := op.armed.Load(); a != nil {
		return a.Value(key)
	}
	return op.parent.Value(key)
}

// arm starts the timers, unless they are running.
func (op *operation) arm() *armedOperation {
	if a := op.armed.Load(); a != nil {
		return a
	}
	op.mu.Lock()
	defer op.mu.Unlock()
	if a := op.armed.Load(); a != nil {
		return a
	}
	ctx, cancel := context.WithDeadline(op.parent, op.start.Add(op.timeout))
	a := &armedOperation{ctx, cancel}
	if op.by.interrupted != nil {
		ctx, interrupt := context.WithCancelCause(ctx)
		// Most operations end before signalAfter, and so need no goroutine.
		watch := time.AfterFunc(signalAfter-time.Since(op.start), func() { interruptible(ctx, op.by, interrupt) })
		a.Context, a.stop = ctx, func() { watch.Stop(); cancel() }
	}
	if op.ended.Load() {
		a.stop()
	}
	op.armed.Store(a)
	return a
}

// end cancels the context.
func (op *operation) end() {
	op.mu.Lock()
	defer op.mu.Unlock()
	op.ended.Store(true)
	if a := op.armed.Load(); a != nil {
		a.stop()
	}
}
