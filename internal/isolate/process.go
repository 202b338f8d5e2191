package isolate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// childEnv marks the process of a single test.
const childEnv = "BUCKETDB_TEST_CHILD"

// The values of childEnv.
const (
	sharedMounts  = "shared-mounts"
	privateMounts = "private-mounts"
)

// stopSignal asks the process of a test to give up. No test uses it, and it also ends a binary
// that does not call Run.
const stopSignal = syscall.SIGQUIT

// Test is one top-level test of a compiled test binary.
type Test struct {
	Binary   string
	Dir      string   // the package's directory; "": the working directory
	Name     string   // of the test
	Subtests string   // a -test.run pattern for the levels below it; "": all
	Args     []string // further flags
	Env      []string // added to the environment
}

// List names the tests, fuzz targets and examples of a binary that match a pattern.
func List(ctx context.Context, binary, dir, pattern string) ([]string, error) {
	cmd := exec.CommandContext(ctx, binary, "-test.list="+pattern)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the tests of %s: %w", binary, err)
	}
	return slices.DeleteFunc(strings.Fields(string(out)), func(name string) bool { return strings.HasPrefix(name, "Benchmark") }), nil
}

// Run runs the test in a new process and returns all that it printed. The error is nil if the test
// passed or was skipped. The process is stopped when ctx ends, and when this process does.
func (t Test) Run(ctx context.Context) ([]byte, error) {
	runtime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
	defer runtime.UnlockOSThread()
	var out bytes.Buffer
	cmd := t.command(ctx, &out, privateMounts)
	err := cmd.Start()
	if errors.Is(err, syscall.EPERM) {
		cmd = t.command(ctx, &out, sharedMounts)
		err = cmd.Start()
	}
	if err == nil {
		err = cmd.Wait()
	}
	return out.Bytes(), err
}

func (t Test) command(ctx context.Context, out *bytes.Buffer, mounts string) *exec.Cmd {
	pattern := "^" + regexp.QuoteMeta(t.Name) + "$"
	if t.Subtests != "" {
		pattern += "/" + t.Subtests
	}
	cmd := exec.CommandContext(ctx, t.Binary, append(slices.Clip(t.Args), "-test.run="+pattern)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.Dir, out, out
	cmd.Env = append(append(os.Environ(), t.Env...), childEnv+"="+mounts)
	cmd.Cancel = func() error { return cmd.Process.Signal(stopSignal) }
	cmd.WaitDelay = 10 * time.Second // for a process that the test left behind with its output open
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: stopSignal}
	if mounts == privateMounts {
		cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
	}
	return cmd
}

// enter reports whether Test.Run started this process, and prepares it if so.
func enter() (isChild bool, err error) {
	mounts, isChild := os.LookupEnv(childEnv)
	if !isChild {
		return false, nil
	}
	if mounts == privateMounts {
		// These are copies of other processes' mounts, which cannot end while a copy exists.
		unmountAll(syscall.MNT_DETACH)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, stopSignal, os.Interrupt)
	go func() {
		<-stop
		if mounts == privateMounts {
			// A process that exits in a call to a mount that it serves itself would hang for good.
			unmountAll(syscall.MNT_FORCE | syscall.MNT_DETACH)
		}
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}()
	return true, os.Unsetenv(childEnv) // a test may run its binary again
}

// unmountAll removes the BucketDB mounts of this namespace, as far as it can.
func unmountAll(flags int) {
	table, _ := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "fuse.bucketdb" {
			_ = syscall.Unmount(f[1], flags) // its owner may have removed it by now
		}
	}
}
