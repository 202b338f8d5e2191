package op

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

func TestOperationStartsTimersOnlyForAWait(t *testing.T) {
	t.Parallel()
	type key struct{}
	start := time.Now().Add(time.Hour) // so that it stays young on a slow machine
	o := &operation{parent: context.WithValue(t.Context(), key{}, 1), caller: t.Context(), start: start, timeout: time.Hour}
	deadline, _ := o.Deadline()
	if o.Err() != nil || context.Cause(o) != nil || o.Value(key{}) != 1 || !deadline.Equal(start.Add(time.Hour)) {
		t.Errorf("error %v, value %v, deadline %v", o.Err(), o.Value(key{}), deadline)
	}
	if o.armed.Load() != nil {
		t.Error("the timers started although nothing waits")
	}
	child, cancel := context.WithCancel(o)
	defer cancel()
	if o.end(); child.Err() == nil || child.Value(key{}) != 1 {
		t.Errorf("after the end, a child has error %v and value %v", child.Err(), child.Value(key{}))
	}
}

func TestOperationEndsWhetherOrNotAnythingWaits(t *testing.T) {
	t.Parallel()
	signaled, signal := context.WithCancelCause(t.Context())
	signal(ErrInterrupted)
	for name, c := range map[string]struct {
		by      context.Context
		timeout time.Duration
		end     func(o *operation, unmount context.CancelCauseFunc)
		want    error
	}{
		"end":     {timeout: time.Hour, end: func(o *operation, _ context.CancelCauseFunc) { o.end() }, want: context.Canceled},
		"unmount": {timeout: time.Hour, end: func(_ *operation, unmount context.CancelCauseFunc) { unmount(ErrStopped) }, want: ErrStopped},
		"timeout": {timeout: time.Millisecond, want: context.DeadlineExceeded},
		"signal":  {by: signaled, timeout: time.Hour, want: ErrInterrupted},
	} {
		for how, await := range map[string]func(limit, o context.Context){
			"waiting": func(limit, o context.Context) {
				select {
				case <-o.Done():
				case <-limit.Done():
				}
			},
			"polling": func(limit, o context.Context) {
				for o.Err() == nil && wait.Sleep(limit, 10*time.Millisecond) == nil {
				}
			},
		} {
			t.Run(name+"/"+how, func(t *testing.T) {
				t.Parallel()
				parent, unmount := context.WithCancelCause(t.Context())
				defer unmount(nil)
				o := &operation{parent: parent, caller: cmp.Or(c.by, t.Context()), start: time.Now(), timeout: c.timeout}
				if c.end != nil {
					c.end(o, unmount)
				}
				limit, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if await(limit, o); !errors.Is(context.Cause(o), c.want) {
					t.Errorf("the cause is %v, want %v", context.Cause(o), c.want)
				}
			})
		}
	}
}

func TestRefusalByARateRestartsTheTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, start := &Runner{Context: t.Context(), Timeout: time.Minute, Credit: new(credit.Account)}, time.Now()
		ctx, done := r.Background()
		defer done()
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		for range 5 {
			if err := r.Credit.BackOff(child, 30*time.Second, false); err != nil {
				t.Fatal(err)
			}
		}
		if <-child.Done(); time.Since(start) != 3*time.Minute || !errors.Is(child.Err(), context.DeadlineExceeded) {
			t.Errorf("after a last refusal at 2m, it ended at %v: %v", time.Since(start), child.Err())
		}
	})
}

func TestRefusalByARateDoesNotProlongAShutdown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, start := &Runner{Context: t.Context(), Timeout: shutdownTimeout / 2, Credit: new(credit.Account)}, time.Now()
		ctx, done := r.Shutdown()
		defer done()
		for time.Since(start) < time.Hour && r.Credit.BackOff(ctx, time.Second, false) == nil {
		}
		if time.Since(start) > shutdownTimeout {
			t.Errorf("a cleanup request went on for %v", time.Since(start))
		}
	})
}
