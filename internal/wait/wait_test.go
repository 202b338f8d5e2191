package wait

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

func TestSleepEndsWithItsContext(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		if err := Sleep(ctx, time.Second); err != nil || time.Since(start) != time.Second {
			t.Fatalf("slept %v: %v", time.Since(start), err)
		}
		err := Sleep(ctx, time.Hour)
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != 3*time.Second {
			t.Fatalf("slept %v: %v", time.Since(start), err)
		}
	})
}

func TestPendingWakeUpsCollapse(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := NewSignal()
		s.Notify()
		s.Notify()
		for _, want := range []time.Duration{0, time.Minute} {
			start := time.Now()
			if err := s.Sleep(t.Context(), time.Minute); err != nil || time.Since(start) != want {
				t.Fatalf("slept %v, want %v: %v", time.Since(start), want, err)
			}
		}
	})
}
