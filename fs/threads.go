package fs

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
	// runPatience bounds the wait for threads that get no processor, and runAgain is how often they are looked at.
	runPatience = time.Second
	runAgain    = 50 * time.Microsecond
	// runEnough is the processor time in which a thread is through a few instructions, its way back to them included.
	runEnough = 20 * time.Microsecond
)

// threadStat is the fields of proc_pid_stat(5) behind the name, the state first; none where the thread cannot be seen.
func threadStat(thread uint32) []string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/stat", thread))
	return strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:])) // the name may have blanks
}

// exiting reports whether a thread is ending. It closes its files then.
func exiting(thread uint32) bool {
	const flagsAt, pfExiting = 6, 0x4
	fields := threadStat(thread)
	if len(fields) <= flagsAt {
		return false
	}
	flags, _ := strconv.ParseUint(fields[flagsAt], 10, 64)
	return flags&pfExiting != 0
}

// sameProcess reports whether two threads are visible and belong to one process.
func sameProcess(a, b uint32) bool {
	_, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", a, b))
	return err == nil
}

// runnable reports whether a thread runs or waits for a processor, and then for how long it has had one.
func runnable(thread uint32) (ran time.Duration, is bool) {
	const userAt, systemAt, tick = 11, 12, 10 * time.Millisecond // USER_HZ is 100 everywhere
	fields := threadStat(thread)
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

// awaitRun is a grace period, as in RCU: when it returns, each of the threads has left whatever short stretch of the kernel's code it was
// in, if it cannot sleep there. That is, it was seen asleep, or has run since. It gives up after runPatience, and knows nothing of threads
// of a pid namespace that this process cannot see.
func awaitRun(threads []uint32) {
	waiting := map[uint32]time.Duration{}
	for _, thread := range threads {
		if ran, is := runnable(thread); is {
			waiting[thread] = ran
		}
	}
	for since := time.Now(); len(waiting) > 0 && time.Since(since) < runPatience; {
		time.Sleep(runAgain)
		for thread, before := range waiting {
			if ran, is := runnable(thread); !is || ran-before >= runEnough {
				delete(waiting, thread)
			}
		}
	}
}

// unlessBlocked runs do and waits for it, but no longer than runPatience, and not once it was seen twice in a row waiting for a lock
// or a disk in the kernel, or cannot be seen, if that is as expected.
func unlessBlocked(do func(), expected func() bool) {
	started, done := make(chan uint32), make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- uint32(syscall.Gettid())
		do()
	}()
	for thread, since, seen := <-started, time.Now(), 0; time.Since(since) < runPatience; {
		select {
		case <-done:
			return
		case <-time.After(runAgain):
		}
		if fields := threadStat(thread); len(fields) > 0 && fields[0] != "D" {
			seen = 0
		} else if seen++; seen >= 2 && expected() {
			return
		}
	}
}
