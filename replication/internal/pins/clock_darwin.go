package pins

import (
	"time"

	"golang.org/x/sys/unix"
)

// sinceBoot reads a clock that, unlike its namesake in Linux, counts sleep.
func sinceBoot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic("pins: CLOCK_MONOTONIC cannot be read: " + err.Error()) // every supported kernel has it
	}
	return time.Duration(ts.Nano())
}
