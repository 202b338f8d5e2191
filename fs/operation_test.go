package fs

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

func TestOperationStartsTimersOnlyForAWait(t *testing.T) {
	t.Parallel()
	type key struct{}
	start := time.Now().Add(time.Hour) // so that it stays young on a slow machine
	op := &operation{parent: context.WithValue(t.Context(), key{}, 1), start: start, timeout: time.Hour}
	deadline, _ := op.Deadline()
	if op.Err() != nil || context.Cause(op) != nil || op.Value(key{}) != 1 || !deadline.Equal(start.Add(time.Hour)) {
		t.Errorf("error %v, value %v, deadline %v", op.Err(), op.Value(key{}), deadline)
	}
	if op.armed.Load() != nil {
		t.Error("the timers started although nothing waits")
	}
	child, cancel := context.WithCancel(op)
	defer cancel()
	if op.end(); child.Err() == nil || child.Value(key{}) != 1 {
		t.Errorf("after the end, a child has error %v and value %v", child.Err(), child.Value(key{}))
	}
}

func TestOperationEndsWhetherOrNotAnythingWaits(t *testing.T) {
	t.Parallel()
	signaled := make(chan struct{})
	close(signaled)
	for name, c := range map[string]struct {
		by      caller
		timeout time.Duration
		end     func(op *operation, unmount context.CancelCauseFunc)
		want    error
	}{
		"end":     {timeout: time.Hour, end: func(op *operation, _ context.CancelCauseFunc) { op.end() }, want: context.Canceled},
		"unmount": {timeout: time.Hour, end: func(_ *operation, unmount context.CancelCauseFunc) { unmount(errStopped) }, want: errStopped},
		"timeout": {timeout: time.Millisecond, want: context.DeadlineExceeded},
		"signal":  {by: caller{interrupted: signaled}, timeout: time.Hour, want: errInterrupted},
	} {
		for how, await := range map[string]func(limit, op context.Context){
			"waiting": func(limit, op context.Context) {
				select {
				case <-op.Done():
				case <-limit.Done():
				}
			},
			"polling": func(limit, op context.Context) {
				for op.Err() == nil && wait.Sleep(limit, 10*time.Millisecond) == nil {
				}
			},
		} {
			t.Run(name+"/"+how, func(t *testing.T) {
				t.Parallel()
				parent, unmount := context.WithCancelCause(t.Context())
				defer unmount(nil)
				op := &operation{parent: parent, by: c.by, start: time.Now(), timeout: c.timeout}
				if c.end != nil {
					c.end(op, unmount)
				}
				limit, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if await(limit, op); !errors.Is(context.Cause(op), c.want) {
					t.Errorf("the cause is %v, want %v", context.Cause(op), c.want)
				}
			})
		}
	}
}
