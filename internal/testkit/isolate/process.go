package isolate

import (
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
	"sync"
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

// stopGrace is how long a process has to obey stopSignal.
const stopGrace = 5 * time.Second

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
// passed or was skipped. The process is asked to stop when ctx ends, and when this process does.
// If it outlasts ctx by stopGrace, Run kills it with its children, and returns without waiting.
func (t Test) Run(ctx context.Context) ([]byte, error) {
	runtime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
	defer runtime.UnlockOSThread()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var out output
	cmd := t.command(&out, privateMounts)
	err := cmd.Start()
	if errors.Is(err, syscall.EPERM) {
		cmd = t.command(&out, sharedMounts)
		err = cmd.Start()
	}
	if err == nil {
		err = supervise(ctx, cmd)
	}
	if err == nil && framing() != "" { // for `make slowest`; it includes the children that the test has waited for
		fmt.Fprintf(&out, "%.1f s of CPU time: %s\n", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), t.Name)
	}
	return out.bytes(), err
}

// supervise waits for a started process. It relies on nothing in that process, whose Go runtime may
// be stopped for good.
func supervise(ctx context.Context, cmd *exec.Cmd) error {
	// A process that hangs in its exit no longer shows its namespace.
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/mnt", cmd.Process.Pid))
	if err == nil {
		defer namespace.Close()
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	_ = cmd.Process.Signal(stopSignal) // it may have ended by now
	select {
	case err = <-ended:
	case <-time.After(stopGrace):
		err = errors.New("killed")
	}
	if err == nil {
		return nil
	}
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the group may be empty
	if namespace != nil && cmd.SysProcAttr.Unshareflags != 0 {
		err = errors.Join(err, abortMounts(namespace))
	}
	return fmt.Errorf("%w: %w", context.Cause(ctx), err)
}

// output collects what a process prints. It is safe for concurrent use.
type output struct {
	mu   sync.Mutex
	text []byte
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, p...)
	return len(p), nil
}

func (o *output) bytes() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clip(o.text)
}

func (t Test) command(out *output, mounts string) *exec.Cmd {
	pattern := "^" + regexp.QuoteMeta(t.Name) + "$"
	if t.Subtests != "" {
		pattern += "/" + t.Subtests
	}
	cmd := exec.Command(t.Binary, append(slices.Clip(t.Args), "-test.run="+pattern)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.Dir, out, out
	cmd.Env = append(append(os.Environ(), t.Env...), childEnv+"="+mounts)
	cmd.WaitDelay = 10 * time.Second // for a process that the test left behind with its output open
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: stopSignal, Setpgid: true}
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
		unmountAll(fuseMounts(), syscall.MNT_DETACH)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, stopSignal, os.Interrupt)
	go func() {
		<-stop
		if mounts == privateMounts {
			// A process that exits in a call to a mount that it serves itself would hang for good.
			unmountAll(fuseMounts(), syscall.MNT_FORCE|syscall.MNT_DETACH)
		}
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}()
	return true, os.Unsetenv(childEnv) // a test may run its binary again
}
