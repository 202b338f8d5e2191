package session

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// SinceBoot lags by at most three times clockSlack, which is far below the margin of a lease.
	clockSlack = 100 * time.Microsecond
	// readingLife is for how long it extrapolates from one reading.
	readingLife = 100 * time.Millisecond
)

// SinceBoot reads a clock that counts suspension.
func SinceBoot() time.Duration { return systemClock.now() }

var systemClock = func() *bootClock {
	began := time.Now()
	return &bootClock{
		cheap: func() instant {
			t := time.Now()
			return instant{running: t.Sub(began), wall: time.Duration(t.UnixNano())}
		},
		exact: func() time.Duration {
			var ts unix.Timespec
			_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // cannot fail for a valid clock
			return time.Duration(ts.Nano())
		},
	}
}()

// bootClock spares most of the system calls, of which one queued call would make several. It extrapolates for
// as long as the wall clock, which counts suspension too, keeps pace with the monotonic one.
type bootClock struct {
	cheap func() instant
	exact func() time.Duration
	last  atomic.Pointer[reading]
}

// instant has the monotonic clock, which stops during a suspension, and the wall clock.
type instant struct{ running, wall time.Duration }

// reading is a result of exact, and an instant just after it.
type reading struct {
	instant
	sinceBoot time.Duration
}

// since returns the time between two instants, and whether both clocks agree on it.
func (i instant) since(earlier instant) (time.Duration, bool) {
	passed := i.running - earlier.running
	return passed, passed >= 0 && (i.wall-earlier.wall-passed).Abs() < clockSlack
}

func (c *bootClock) now() time.Duration {
	last, before := c.last.Load(), c.cheap()
	if last != nil {
		if passed, ok := before.since(last.instant); ok && passed < readingLife {
			return last.sinceBoot + passed
		}
	}
	next := &reading{sinceBoot: c.exact()}
	next.instant = c.cheap()
	if took, ok := next.since(before); ok && took < clockSlack {
		c.last.Store(next)
	}
	return next.sinceBoot
}
