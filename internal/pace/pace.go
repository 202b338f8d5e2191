// Package pace limits the rate of transfers of any size, on top of x/time/rate.
package pace

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"golang.org/x/time/rate"
)

// A Pacer holds all its callers to one rate. A transfer starts as soon as the earlier ones are
// paid for, so it may be larger than the burst. It is safe for concurrent use.
type Pacer struct {
	slack time.Duration

	mu      sync.Mutex // guards what follows
	limiter *rate.Limiter
	changed chan struct{} // closed when the rate changes
}

// New returns a Pacer for a positive rate in bytes per second. After an idle period it may run
// ahead of the rate by slack.
func New(bytesPerSecond int64, slack time.Duration) *Pacer {
	p := &Pacer{slack: slack}
	p.reset(bytesPerSecond)
	return p
}

func (p *Pacer) reset(bytesPerSecond int64) {
	p.limiter = rate.NewLimiter(rate.Limit(bytesPerSecond), int(float64(bytesPerSecond)*p.slack.Seconds()))
	p.changed = make(chan struct{})
}

// SetRate sets a positive rate in bytes per second. It also applies to callers that are already
// waiting, because at a low rate a wait can last hours.
func (p *Pacer) SetRate(bytesPerSecond int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.limiter.Limit() != rate.Limit(bytesPerSecond) {
		close(p.changed)
		p.reset(bytesPerSecond)
	}
}

// Rate returns the current rate in bytes per second.
func (p *Pacer) Rate() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return int64(p.limiter.Limit())
}

// Wait blocks until n bytes may be transferred. It fails only when ctx ends.
func (p *Pacer) Wait(ctx context.Context, n int64) error {
	for {
		delay, changed := p.reserve(int(n))
		progress.NoteWait(ctx, delay)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(delay):
			return nil
		case <-changed: // the reservation went with the old limiter
		}
	}
}

// reserve charges n bytes, and returns the time until the earlier transfers are paid for.
func (p *Pacer) reserve(n int) (time.Duration, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, burst := time.Now(), p.limiter.Burst()
	delay := p.limiter.ReserveN(now, 0).DelayFrom(now)
	p.limiter.SetBurstAt(now, max(n, burst)) // a Limiter refuses more than its burst
	p.limiter.ReserveN(now, n)
	p.limiter.SetBurstAt(now, burst)
	return delay, p.changed
}
