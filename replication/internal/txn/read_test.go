package txn

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestLazyTimeoutStartsOnFirstUse(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		d := &lazyTimeout{Context: t.Context(), after: time.Millisecond}
		select {
		case <-d.Done():
		case <-time.After(10 * time.Second):
			t.Fatal("the context never expired")
		}
		if _, ok := d.Deadline(); !ok || !errors.Is(d.Err(), context.DeadlineExceeded) {
			t.Fatal(d.Err())
		}
		d.stop()

		d = &lazyTimeout{Context: t.Context(), after: time.Hour}
		if d.Err() != nil {
			t.Fatal(d.Err())
		}
		d.stop()
		if !errors.Is(d.Err(), context.Canceled) {
			t.Fatal("the timer leaked:", d.Err())
		}

		d = &lazyTimeout{Context: t.Context(), after: time.Hour}
		d.stop()
		if d.armed != t.Context() || d.cancel != nil || d.Err() != nil {
			t.Fatal("an unused context started a timer")
		}

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		d = &lazyTimeout{Context: canceled, after: time.Hour}
		defer d.stop()
		if !errors.Is(d.Err(), context.Canceled) {
			t.Fatal("the parent's cancellation was lost:", d.Err())
		}
	})
}
