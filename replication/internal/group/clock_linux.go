package group

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const hasLeaseClock = true

// leaseClock is monotonic and, unlike Go's own clock, counts the time that the machine is suspended.
func leaseClock() time.Duration {
	var t unix.Timespec
	// The call never blocks. unix.ClockGettime would tell the scheduler that it might, which wakes a thread.
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		panic(errno) // every kernel that Go supports has this clock
	}
	return time.Duration(t.Nano())
}
