// Package procfs inspects threads through /proc, for what FUSE does not report: pending signals,
// exits, scheduling and mappings. Threads in another PID namespace are not visible.
package procfs

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// runTimeout bounds the wait for threads that get no CPU. runPoll is the polling interval.
	runTimeout = time.Second
	runPoll    = 50 * time.Microsecond
	// runEnough is enough CPU time for a thread to resume and finish a few instructions.
	runEnough = 20 * time.Microsecond
)

// stat returns the fields of proc_pid_stat(5) from the state on, or none if the thread is not
// visible.
func stat(thread uint32) []string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/stat", thread))
	// The name may contain spaces.
	return strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
}

// Exiting reports whether a thread is exiting, which is when it closes its files.
//
// So does one in execve, under a lock that a read of its stat file waits for. Its status file needs no
// lock, and shows memory, which an exiting thread has given up by then.
func Exiting(thread uint32) bool {
	const flagsAt, pfExiting = 6, 0x4
	if IsProgram(thread) {
		return false
	}
	fields := stat(thread)
	if len(fields) <= flagsAt {
		return false
	}
	flags, _ := strconv.ParseUint(fields[flagsAt], 10, 64)
	return flags&pfExiting != 0
}

// IsProgram reports whether a thread is visible, and is neither the kernel's nor exiting.
func IsProgram(thread uint32) bool {
	_, hasMemory := status(thread)["VmSize"]
	return hasMemory
}

// SameProcess reports whether two threads are visible and belong to one process.
func SameProcess(a, b uint32) bool {
	_, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", a, b))
	return err == nil
}

// runnable reports whether a thread is running or waiting for a CPU and, if so, its CPU time.
func runnable(thread uint32) (ran time.Duration, is bool) {
	const userAt, systemAt, tick = 11, 12, 10 * time.Millisecond // USER_HZ is 100 everywhere
	fields := stat(thread)
	if len(fields) <= systemAt || fields[0] != "R" {
		return 0, false
	}
	exact, _ := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", thread)) // not every kernel has it
	if _, err := fmt.Sscanf(string(exact), "%d", &ran); err == nil && ran > 0 {
		return ran, true
	}
	user, _ := strconv.Atoi(fields[userAt])
	system, _ := strconv.Atoi(fields[systemAt])
	return time.Duration(user+system) * tick, true
}

// AwaitRun is a grace period, as in RCU. When it returns, each thread has been seen asleep or has
// run, so it has left any short non-sleeping section of kernel code. It gives up after runTimeout,
// and ignores threads that are not visible.
func AwaitRun(threads []uint32) {
	waiting := map[uint32]time.Duration{}
	for _, thread := range threads {
		if ran, is := runnable(thread); is {
			waiting[thread] = ran
		}
	}
	for since := time.Now(); len(waiting) > 0 && time.Since(since) < runTimeout; {
		time.Sleep(runPoll)
		for thread, before := range waiting {
			if ran, is := runnable(thread); !is || ran-before >= runEnough {
				delete(waiting, thread)
			}
		}
	}
}

// RunUnlessBlocked runs do and waits for it, for at most runTimeout. It also returns if expected
// holds while do's thread is seen twice in a row in uninterruptible sleep, or is not visible.
func RunUnlessBlocked(do func(), expected func() bool) {
	started, done := make(chan uint32), make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- uint32(syscall.Gettid())
		do()
	}()
	for thread, since, seen := <-started, time.Now(), 0; time.Since(since) < runTimeout; {
		select {
		case <-done:
			return
		case <-time.After(runPoll):
		}
		if fields := stat(thread); len(fields) > 0 && fields[0] != "D" {
			seen = 0
		} else if seen++; seen >= 2 && expected() {
			return
		}
	}
}

// Visible reports whether this process can inspect a thread.
func Visible(thread uint32) bool { return len(status(thread)) > 0 }
