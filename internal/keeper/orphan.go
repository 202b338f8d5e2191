//go:build linux

package keeper

import (
	"log/slog"
	"os"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A keeper of release 0.4.0 dies when its terminal closes, and no upgrade replaces it. The kernel would
// then kill the worker with all that it has accepted. So the worker of such a keeper cancels that, and
// ends by itself once it has stored its data.

// The signal for a parent's death belongs to the first thread, and only that thread can cancel it.
func init() {
	if len(os.Args) > 2 && strings.HasPrefix(os.Args[2], "--"+WorkerFlag+"=") {
		runtime.LockOSThread()
	}
}

// OutliveOldKeeper lets the worker store its data if a keeper of release 0.4.0 dies. The main goroutine
// must call it, after OnRetire.
func (w *Worker) OutliveOldKeeper(log *slog.Logger) {
	defer runtime.UnlockOSThread()
	if !w.oldKeeper || w.Failed.Err() != nil {
		return
	}
	_ = unix.Prctl(unix.PR_SET_PDEATHSIG, 0, 0, 0, 0) // it fails only for an invalid signal
	go func() {
		<-w.orphaned
		log.Error("the mount's keeper has died, so the mount stores its data and ends; mount again")
		time.AfterFunc(stepWait, func() {
			log.Error("the mount ends without having stored all its data", "waited", stepWait)
			os.Exit(1)
		})
		for retire := *w.retire.Load(); retire() != nil; {
			if w.Failed.Err() != nil {
				os.Exit(1)
			}
			time.Sleep(restartDelay)
		}
	}()
}
