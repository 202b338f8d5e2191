package procfs

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A thread that has sent a request may not be asleep yet, and Linux then shows no system call.
const sleepPoll, sleepWait = 50 * time.Microsecond, 20 * time.Millisecond

const amd64Open = 2 // other architectures have only openat

// Call is a thread's system call with its arguments and addresses, as in proc_pid_syscall(5). It is
// "" if that is unknown.
type Call string

// CurrentCall returns the call in which a thread waits. That needs the right to trace the thread.
func CurrentCall(thread uint32) Call { return awaitCall(thread, sleepWait) }

// awaitCall is CurrentCall for a thread that may take some time to fall asleep.
func awaitCall(thread uint32, limit time.Duration) Call {
	for start := time.Now(); time.Since(start) < limit; time.Sleep(sleepPoll) {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
		if call := Call(text); call.number() >= 0 {
			return call
		} else if !strings.HasPrefix(string(call), "running") {
			break
		}
	}
	return ""
}

func (c Call) number() int {
	text, _, _ := strings.Cut(string(c), " ")
	number, err := strconv.Atoi(text)
	if err != nil {
		return -1
	}
	return number
}

// MayOpen reports whether the call opens a file, or is unknown.
func (c Call) MayOpen() bool {
	number := c.number()
	return c == "" || number == unix.SYS_OPENAT || number == unix.SYS_OPENAT2 || runtime.GOARCH == "amd64" && number == amd64Open
}

// Creates reports whether the call is known to be an open with O_CREAT.
func (c Call) Creates() bool {
	var argument int
	switch number := c.number(); {
	case number == unix.SYS_OPENAT:
		argument = 3
	case number == amd64Open && runtime.GOARCH == "amd64":
		argument = 2
	}
	fields := strings.Fields(string(c))
	if argument == 0 || argument >= len(fields) {
		return false
	}
	flags, _ := strconv.ParseUint(fields[argument], 0, 64) // 0 after an error
	return flags&unix.O_CREAT != 0
}
