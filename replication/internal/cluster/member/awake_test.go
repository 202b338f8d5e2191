package member

import (
	"testing"
	"time"
)

func TestAwakeClockSkipsTheStartAndPauses(t *testing.T) {
	now := time.Hour
	c := NewAwakeClock(func() time.Duration { return now }, 30*time.Second)
	pass := func(d, awake, asleep time.Duration) {
		t.Helper()
		if now += d; c.Now() != awake || c.Asleep() != asleep {
			t.Fatalf("awake for %v and asleep for %v, want %v and %v", c.Now(), c.Asleep(), awake, asleep)
		}
	}
	pass(time.Minute, 0, 0)
	c.Start()
	pass(time.Second, time.Second, 0)
	pass(time.Minute, 4*time.Second, 57*time.Second)
	pass(2*time.Second, 6*time.Second, 57*time.Second)
}
