// Package wait has what background loops and retries share: a sleep that a context ends, growing
// delays, a wake-up that never blocks, and locks that may be held while waiting.
package wait

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v7"
)

// Sleep waits for d. It returns ctx's error if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error { return Signal(nil).Sleep(ctx, d) }

// Doubling returns delays that double from first up to most. Each is moved at random by up to the share
// jitter of itself, so with 0 they are the same in every run.
func Doubling(first, most time.Duration, jitter float64) *backoff.ExponentialBackOff {
	return &backoff.ExponentialBackOff{InitialInterval: first, MaxInterval: most, Multiplier: 2, RandomizationFactor: jitter}
}

// A Signal wakes one goroutine. Wake-ups that arrive while it is busy collapse into one.
type Signal chan struct{}

// NewSignal returns a Signal with no wake-up pending.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the goroutine that receives from s, now or when it next does. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Clear drops a pending wake-up.
func (s Signal) Clear() {
	select {
	case <-s:
	default:
	}
}

// Sleep waits for d or for a wake-up. It returns ctx's error if ctx ends first.
func (s Signal) Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}
