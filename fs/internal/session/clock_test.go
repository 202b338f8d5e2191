package session

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// The machine may be suspended, and its wall clock set, between any two readings of a clock.
func TestBootClockNeitherLagsNorRunsAhead(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var at instant
		var suspended time.Duration
		lengths := rapid.SampledFrom([]time.Duration{0, 0, 0, 0, clockSlack / 3, time.Millisecond, time.Hour})
		pass := func() {
			switch d := lengths.Draw(t, "length"); rapid.IntRange(0, 2).Draw(t, "event") {
			case 0:
				at.running, at.wall = at.running+d, at.wall+d
			case 1:
				suspended, at.wall = suspended+d, at.wall+d
			default:
				at.wall += d
			}
		}
		c := &bootClock{
			cheap: func() instant { pass(); return at },
			exact: func() time.Duration { pass(); return at.running + suspended },
		}
		for range 50 {
			earliest := at.running + suspended
			got := c.now()
			if latest := at.running + suspended; got < earliest-3*clockSlack || got > latest {
				t.Fatalf("the clock shows %s between %s and %s", got, earliest, latest)
			}
		}
	})
}

func TestBootClockMakesFewSystemCalls(t *testing.T) {
	var at instant
	calls := 0
	c := &bootClock{cheap: func() instant { return at }, exact: func() time.Duration { calls++; return at.running }}
	for ; at.running < time.Second; at = (instant{at.running + time.Millisecond, at.wall + time.Millisecond}) {
		if got := c.now(); got != at.running {
			t.Fatalf("the clock shows %s at %s", got, at.running)
		}
	}
	if want := int(time.Second / readingLife); calls != want {
		t.Errorf("%d system calls in a second, want %d", calls, want)
	}
}
