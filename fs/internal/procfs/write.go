package procfs

import (
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// WriteCall is the system call behind a write. The zero value is one that is unknown, as for a thread that
// may not be traced, or for io_uring and AIO, whose flags are in the program's memory.
type WriteCall struct {
	Known bool
	// TakesFlags says that it is pwritev2, and Flags has its RWF_ flags.
	TakesFlags bool
	Flags      uint64
}

// CurrentWrite returns the call of a thread that waits for a write. Every writer does, even with AIO or
// io_uring, as long as the mount does not ask for FUSE_ASYNC_DIO. With that, the thread could be running, or
// in a call on another file.
func CurrentWrite(thread uint32) WriteCall {
	const flagsAt = 6 // after the number, the descriptor, the vector, its length and two words of the offset
	call := awaitCall(thread, runTimeout)
	switch fields := strings.Fields(string(call)); call.number() {
	case unix.SYS_WRITE, unix.SYS_WRITEV, unix.SYS_PWRITE64, unix.SYS_PWRITEV:
		return WriteCall{Known: true}
	case unix.SYS_PWRITEV2:
		if len(fields) > flagsAt {
			flags, err := strconv.ParseUint(fields[flagsAt], 0, 64)
			return WriteCall{Known: err == nil, TakesFlags: true, Flags: flags}
		}
	}
	return WriteCall{}
}
