// Package background runs a node's goroutines, and stops them when the node closes.
package background

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// Runner owns the goroutines of one node. It is safe for concurrent use.
type Runner struct {
	log    *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
}

// New returns a Runner that reports failures to log.
func New(log *slog.Logger) *Runner {
	ctx, cancel := context.WithCancel(context.Background())
	return &Runner{log: log, ctx: ctx, cancel: cancel}
}

// Context returns a context that ends when Stop is called.
func (bg *Runner) Context() context.Context { return bg.ctx }

// Stop ends the context and waits for every goroutine.
func (bg *Runner) Stop() {
	bg.cancel()
	bg.work.Wait()
}

// LogFailure reports a background failure; the next round tries again.
func (bg *Runner) LogFailure(what string, err error) {
	if err != nil && bg.ctx.Err() == nil {
		bg.log.Warn("background work failed and will be tried again", "work", what, "err", err)
	}
}

// Every runs fn now and then until the node closes.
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

// StepTimeout bounds each step of a transaction that goes on without its caller.
const StepTimeout = 30 * time.Second

// Backoff waits a moment that grows with the attempts, with jitter.
func Backoff(ctx context.Context, attempt int) error {
	d := time.Millisecond << min(attempt, 6)
	return wait.Sleep(ctx, d/2+rand.N(d))
}

// Detached is a context that outlives its caller, for steps that must not be
// left half way.
func (bg *Runner) Detached() (context.Context, context.CancelFunc) {
	return context.WithTimeout(bg.ctx, StepTimeout)
}

// Sleep waits; false: the node closes.
func (bg *Runner) Sleep(d time.Duration) bool { return wait.Sleep(bg.ctx, d) == nil }

// Go runs fn in the background; Close waits for it.
func (bg *Runner) Go(fn func()) {
	bg.work.Go(fn)
}
