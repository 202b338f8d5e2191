package background

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	// cleanupWait is for how long a slow disk or node may delay the response that sends a client elsewhere.
	cleanupWait = 2 * time.Second
	// maxLateCleanups is how many cleanups may outlast cleanupWait before no more are started.
	maxLateCleanups = 64
)

// CleanUp runs a request's last step, which something else makes up for if it fails, with a Detached
// context. A step that takes longer than cleanupWait goes on in the background. While many do,
// CleanUp skips the step, and returns false.
func (bg *Runner) CleanUp(step func(context.Context)) (started bool) {
	if bg.lateCleanups.Load() >= maxLateCleanups {
		return false
	}
	done := wait.NewSignal()
	bg.Go(func() {
		defer done.Notify()
		ctx, cancel := bg.Detached()
		defer cancel()
		step(ctx)
	})
	timer := time.NewTimer(cleanupWait)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		bg.lateCleanups.Add(1)
		bg.Go(func() {
			<-done
			bg.lateCleanups.Add(-1)
		})
	}
	return true
}
