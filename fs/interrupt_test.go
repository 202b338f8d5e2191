package fs_test

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
)

// As on a disk, timers and user signals do not interrupt mkdir or fsync. PostgreSQL shuts down if
// fsync fails.
func TestOnlyTerminatingSignalsInterruptCalls(t *testing.T) {
	for _, of := range []struct {
		signal syscall.Signal
		want   error
	}{{syscall.SIGALRM, nil}, {syscall.SIGUSR1, nil}, {syscall.SIGHUP, nil}, {syscall.SIGTERM, syscall.EINTR}} {
		t.Run(of.signal.String(), func(t *testing.T) {
			t.Parallel()
			delay := 4 * time.Second // longer than the second that a mount gives its own answers
			if of.want != nil {
				delay = time.Minute
			}
			heard := make(chan os.Signal, 10)
			signal.Notify(heard, of.signal)
			defer signal.Stop(heard)
			dir, cluster, _ := mount(t, func(o *fs.Options) { o.OpTimeout = 5 * time.Minute })
			f, err := os.Create(dir + "/f")
			ok(t, err)
			defer f.Close()
			for name, call := range map[string]func() error{
				"mkdir": func() error { return syscall.Mkdir(dir+"/d", 0o755) },
				"fsync": func() error { return syscall.Fsync(int(f.Fd())) },
			} {
				_, err := f.WriteString("x")
				ok(t, err)
				if err := signalled(of.signal, delay, cluster.SetBefore, call); !errors.Is(err, of.want) {
					t.Errorf("%s after %v says %v, want %v", name, of.signal, err, of.want)
				}
			}
		})
	}
}

// signalled makes a call that the cluster answers with a delay after its thread got a signal.
func signalled(s syscall.Signal, delay time.Duration, before func(func(context.Context, string) error), call func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := unix.Gettid()
	var sent atomic.Bool
	slow, answer := context.WithCancel(context.Background())
	defer answer()
	before(func(ctx context.Context, _ string) error {
		if !sent.Swap(true) {
			_ = unix.Tgkill(os.Getpid(), thread, s)
			time.AfterFunc(delay, answer)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-slow.Done():
			return nil
		}
	})
	defer before(nil)
	return call()
}
