package pins

import (
	"time"

	"golang.org/x/sys/unix"
)

func sinceBoot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("pins: CLOCK_BOOTTIME cannot be read: " + err.Error()) // every supported kernel has it
	}
	return time.Duration(ts.Nano())
}
