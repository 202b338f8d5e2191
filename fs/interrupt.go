package fs

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// signalAfter is the age at which an operation starts checking for signals.
	signalAfter = 50 * time.Millisecond
	// interruptGrace is how long a request continues after a terminating signal. The response may
	// be in flight, and the outcome of an abandoned mkdir is unknown.
	interruptGrace = time.Second
	// signalPoll is how often an interrupted thread is inspected. The kernel reports only its first
	// signal.
	signalPoll = 200 * time.Millisecond
)

var errInterrupted = &object.Error{Kind: object.KindCanceled, Err: errors.New("interrupted by a signal")}

// caller is the thread that waits for an operation, and the channel closed at its first signal. The
// zero value stands for background work.
type caller struct {
	interrupted <-chan struct{}
	thread      uint32
}

// interruptible cancels ctx after a signal that should end the operation.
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
		if ends, killed := procfs.PendingSignals(by.thread); killed || ends && time.Since(since) >= interruptGrace {
			stop(errInterrupted)
			return
		}
		again.Reset(signalPoll)
	}
}
