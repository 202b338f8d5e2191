// Package background runs a node's goroutines, and stops them when the node closes.
package background

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// Runner owns the goroutines of one node. It is safe for concurrent use.
type Runner struct {
	log    *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc

	// A sync.WaitGroup would panic if a peer's request called Go while Stop waits.
	ended   *sync.Cond // its lock guards running
	running int

	lateCleanups atomic.Int64
}

// New returns a Runner that reports failures to log.
func New(log *slog.Logger) *Runner {
	ctx, cancel := context.WithCancel(context.Background())
	return &Runner{log: log, ctx: ctx, cancel: cancel, ended: sync.NewCond(new(sync.Mutex))}
}

// Context returns a context that ends when Stop is called.
func (bg *Runner) Context() context.Context { return bg.ctx }

// Go runs fn in a goroutine that Stop waits for, unless Stop has returned.
func (bg *Runner) Go(fn func()) {
	bg.count(1)
	go func() {
		defer bg.count(-1)
		fn()
	}()
}

func (bg *Runner) count(change int) {
	bg.ended.L.Lock()
	defer bg.ended.L.Unlock()
	if bg.running += change; bg.running == 0 {
		bg.ended.Broadcast()
	}
}

// Stop ends the context and waits for every goroutine.
func (bg *Runner) Stop() {
	bg.cancel()
	bg.ended.L.Lock()
	defer bg.ended.L.Unlock()
	for bg.running > 0 {
		bg.ended.Wait()
	}
}

// Every calls fn at intervals of d until Stop is called.
func (bg *Runner) Every(d time.Duration, fn func()) {
	tick := time.NewTicker(d)
	defer tick.Stop()
	for {
		select {
		case <-bg.ctx.Done():
			return
		case <-tick.C:
			fn()
		}
	}
}

// Sleep waits for d. It returns false if Stop is called first.
func (bg *Runner) Sleep(d time.Duration) bool { return wait.Sleep(bg.ctx, d) == nil }

// StepTimeout bounds work that continues without its caller, such as a transaction.
const StepTimeout = 30 * time.Second

// Detached returns a context for a step that must not be abandoned halfway. It ends only with
// StepTimeout or Stop.
func (bg *Runner) Detached() (context.Context, context.CancelFunc) {
	return context.WithTimeout(bg.ctx, StepTimeout)
}

// LogFailure logs a failed activity that the caller will retry. It ignores nil, and errors during
// shutdown.
func (bg *Runner) LogFailure(activity string, err error) {
	if err != nil && bg.ctx.Err() == nil {
		bg.log.Warn("background work failed and will be retried", "work", activity, "err", err)
	}
}

// Backoff sleeps for a jittered time that doubles with each attempt, up to about 64 ms.
func Backoff(ctx context.Context, attempt int) error {
	d := time.Millisecond << min(attempt, 6)
	return wait.Sleep(ctx, d/2+rand.N(d))
}
