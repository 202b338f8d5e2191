package fs

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"
)

// A process that ends closes its files one after the other, and no further signal reaches it: DESIGN.md, "Signals and deadlines".

// exitGap is the longest time between two of those closes that is reckoned with.
const exitGap = time.Second

// waiting makes the context of a wait for a flush: each request of the flush has a deadline of its own, so that only a signal ends the wait
// early. A process that is ending is let go when nothing gets on, and then does not wait for its other files.
func (f *filesystem) waiting(by caller) (context.Context, func()) {
	ctx, stop := context.WithCancelCause(f.ctx)
	if f.exits.has(by.thread) && exiting(by.thread) {
		stop(errInterrupted)
	}
	since, failures := time.Now(), f.failures.Load()
	watch := time.AfterFunc(signalAfter, func() {
		go interruptible(ctx, by, stop)
		for pause(ctx, signalAgain) {
			if f.stalled(since) >= f.o.exitPatience && exiting(by.thread) {
				stop(errInterrupted)
			}
		}
	})
	return ctx, func() {
		watch.Stop()
		timedOut := f.failures.Load() != failures && f.stalled(since) >= f.o.OpTimeout
		if (timedOut || errors.Is(context.Cause(ctx), errInterrupted)) && exiting(by.thread) {
			f.exits.add(by.thread)
		}
		stop(nil)
	}
}

// exits are the threads that are ending, and have waited enough. It is safe for concurrent use.
type exits struct {
	mu   sync.Mutex
	last map[uint32]time.Time // when each one's last wait ended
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
