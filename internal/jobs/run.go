package jobs

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// run is what the context of a run carries.
type run struct {
	runner    *Runner
	requests  int // task.requests at its start
	requested bool
}

type runKey struct{}

// Requested reports whether an operator has asked for this run. It should then skip nothing because
// that was done or tried lately.
func Requested(ctx context.Context) bool {
	r, ok := ctx.Value(runKey{}).(*run)
	return ok && r.requested
}

// Boost returns how many times its base rate the run may work now. Outside a run it is 1.
func Boost(ctx context.Context) int64 {
	if r, ok := ctx.Value(runKey{}).(*run); ok {
		return r.runner.Boost()
	}
	return 1
}

// Yield leaves the node to its clients between two steps of a run: for d if they are busy, and
// otherwise for less. It fails when ctx ends.
func Yield(ctx context.Context, d time.Duration) error {
	progress.Note(ctx)
	return wait.Sleep(ctx, d/time.Duration(Boost(ctx)))
}

// Limiter limits the rate of a job's steps to a base rate times Boost. It is safe for concurrent use.
type Limiter struct {
	base    rate.Limit
	limiter *rate.Limiter
}

// NewLimiter returns a Limiter for so many steps a second, of which a burst may come at once.
func NewLimiter(base rate.Limit, burst int) *Limiter {
	return &Limiter{base, rate.NewLimiter(base, burst)}
}

// Wait returns when the next step may begin. It fails when ctx ends.
func (l *Limiter) Wait(ctx context.Context) error {
	progress.Note(ctx)
	l.limiter.SetLimit(l.base * rate.Limit(Boost(ctx)))
	return l.limiter.Wait(ctx)
}
