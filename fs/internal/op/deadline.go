package op

import (
	"context"
	"errors"
	"sync"
	"time"
)

// movingDeadline is a context that expires at an operation's deadline, which may move forward. Package
// context can only cancel, so this reports one cause of a cancellation as an expiry.
type movingDeadline struct {
	context.Context // the parent, so that children do not find inner and take its error

	inner  context.Context
	cancel context.CancelCauseFunc
	of     *operation

	mu    sync.Mutex // guards timer
	timer *time.Timer
}

func withMovingDeadline(parent context.Context, of *operation) (_ context.Context, stop func()) {
	d := &movingDeadline{Context: parent, of: of}
	d.inner, d.cancel = context.WithCancelCause(parent)
	d.check()
	return d, d.stop
}

// check ends the context at the deadline, or runs again then.
func (d *movingDeadline) check() {
	d.mu.Lock()
	defer d.mu.Unlock()
	deadline, _ := d.of.Deadline()
	if left := time.Until(deadline); left <= 0 {
		d.cancel(context.DeadlineExceeded)
	} else if d.inner.Err() == nil {
		d.timer = time.AfterFunc(left, d.check)
	}
}

func (d *movingDeadline) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cancel(nil); d.timer != nil {
		d.timer.Stop()
	}
}

func (d *movingDeadline) Done() <-chan struct{} { return d.inner.Done() }

func (d *movingDeadline) Err() error {
	err := d.inner.Err()
	if err != nil && errors.Is(context.Cause(d.inner), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// AfterFunc lets package context attach a child without a goroutine.
func (d *movingDeadline) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(d.inner, f) }
