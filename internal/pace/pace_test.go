package pace

import (
	"context"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTransferWaitsForEarlierOnes(t *testing.T) {
	p := New(1000, 0)
	for _, want := range []time.Duration{0, time.Hour, 2 * time.Hour} {
		if got, _ := p.reserve(3600 * 1000); got > want || got < want-time.Minute {
			t.Fatalf("the delay is %v, want %v", got, want)
		}
	}
}

func TestNewRateAppliesToWaitingCallers(t *testing.T) {
	t.Parallel()
	p := New(1, 0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, p.Wait(ctx, 1<<20)) // the first need not wait; the next would for twelve days
	done := make(chan error, 3)
	for range cap(done) {
		go func() { done <- p.Wait(ctx, 1<<20) }()
	}
	for reserved := false; !reserved && ctx.Err() == nil; time.Sleep(time.Millisecond) {
		p.mu.Lock()
		reserved = -p.limiter.Tokens() > 4<<20-60
		p.mu.Unlock()
	}
	p.SetRate(1 << 40)
	for range cap(done) {
		must(t, <-done)
	}
	if got := p.Rate(); got != 1<<40 {
		t.Fatalf("the rate is %d", got)
	}
}
