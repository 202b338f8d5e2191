package fs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// signalAfter is how old an operation is when signals are first looked for.
	signalAfter = 50 * time.Millisecond
	// interruptGrace is how long a request goes on after a signal that should end it: the answer may be on its way,
	// and who gives up on a mkdir cannot know whether it was made.
	interruptGrace = time.Second
	// signalAgain is how often an interrupted program is looked at: the kernel tells of its first signal only.
	signalAgain = 200 * time.Millisecond
)

var errInterrupted = &object.Error{Kind: object.KindCanceled, Err: errors.New("interrupted by a signal")}

// caller is who waits for an operation: the thread, and what the kernel closes at its first signal. Zero: nobody.
type caller struct {
	interrupted <-chan struct{}
	thread      uint32
}

// interruptible ends ctx some time after a signal that should end the operation, unless ctx ends before.
func interruptible(ctx context.Context, by caller, stop context.CancelCauseFunc) {
	select {
	case <-ctx.Done():
		return
	case <-by.interrupted:
	}
	since, again := time.Now(), time.NewTimer(signalAfter)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-again.C:
		}
		if ends, killed := endsCall(by.thread); killed || ends && time.Since(since) >= interruptGrace {
			stop(errInterrupted)
			return
		}
		again.Reset(signalAgain)
	}
}

func signals(of ...syscall.Signal) (set uint64) {
	for _, s := range of {
		set |= 1 << (s - 1)
	}
	return set
}

var (
	// harmless ones end no program that does not catch them.
	harmless = signals(syscall.SIGCHLD, syscall.SIGURG, syscall.SIGWINCH, syscall.SIGCONT,
		syscall.SIGSTOP, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	// requests to end are heard from programs that catch them, too. SIGHUP is none there: it has them read their settings.
	requests = signals(syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
)

// endsCall reports whether a thread that was interrupted should come back from its call. On a disk no signal but a deadly one ends mkdir,
// fsync and the like, and no program expects EINTR of them: PostgreSQL, which lives by SIGALRM, SIGURG and SIGUSR1, gives up when fsync
// fails. So those are left to wait, and only what ends the program, or asks it to end, counts. Where that cannot be seen
// (a program in another pid namespace), any signal does. killed: it dies, and has no use for the answer.
func endsCall(thread uint32) (ends, killed bool) {
	status := threadStatus(thread)
	if len(status) == 0 {
		return true, false
	}
	sets := map[string]uint64{}
	for name, value := range status {
		if strings.HasPrefix(name, "Sig") || name == "ShdPnd" {
			sets[name], _ = strconv.ParseUint(value, 16, 64) // SigQ is no set, and not looked at
		}
	}
	pending := (sets["SigPnd"] | sets["ShdPnd"]) &^ sets["SigBlk"] &^ sets["SigIgn"]
	return pending&^sets["SigCgt"]&^harmless != 0 || pending&requests != 0, pending&signals(syscall.SIGKILL) != 0
}

// threadStatus is the fields of proc_pid_status(5); none where the thread cannot be seen.
func threadStatus(thread uint32) map[string]string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	fields := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = strings.TrimSpace(value)
	}
	return fields
}
