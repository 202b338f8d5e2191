package group

import (
	"time"

	"golang.org/x/sys/unix"
)

const hasLeaseClock = true

// leaseClock is monotonic and, unlike Go's own clock, counts the time that the machine is suspended.
func leaseClock() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err) // every kernel that Go supports has this clock
	}
	return time.Duration(t.Nano())
}
