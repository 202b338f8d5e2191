package fs

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// An exiting process closes its files one by one, and no signal can interrupt it any more.

// exitGap is the longest expected time between two of those closes.
const exitGap = time.Second

// beginWait returns the context for waiting on a flush. Each request of the flush has its own
// deadline, so only a signal ends the wait early. An exiting process is released once the flush
// stalls, and then does not wait for its other files.
func (wb *writeback) beginWait(by caller) (context.Context, func()) {
	ctx, stop := context.WithCancelCause(wb.ctx)
	if wb.exits.has(by.thread) && procfs.Exiting(by.thread) {
		stop(errInterrupted)
	}
	since, failures := time.Now(), wb.failures.Load()
	watch := time.AfterFunc(signalAfter, func() {
		go interruptible(ctx, by, stop)
		for wait.Sleep(ctx, signalPoll) == nil {
			if wb.stalled(since) >= wb.opts.exitTimeout && procfs.Exiting(by.thread) {
				stop(errInterrupted)
			}
		}
	})
	return ctx, func() {
		watch.Stop()
		timedOut := wb.failures.Load() != failures && wb.stalled(since) >= wb.opts.OpTimeout
		if (timedOut || errors.Is(context.Cause(ctx), errInterrupted)) && procfs.Exiting(by.thread) {
			wb.exits.add(by.thread)
		}
		stop(nil)
	}
}

// exits tracks the exiting threads that have stopped waiting. It is safe for concurrent use.
type exits struct {
	mu   sync.Mutex
	last map[uint32]time.Time // when each thread's last wait ended
}

func (e *exits) add(thread uint32) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.last == nil {
		e.last = map[uint32]time.Time{}
	}
	maps.DeleteFunc(e.last, func(_ uint32, at time.Time) bool { return time.Since(at) > exitGap })
	e.last[thread] = time.Now()
}

func (e *exits) has(thread uint32) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.last[thread]) <= exitGap
}
