//go:build linux

package keeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The keepers and workers of these tests are processes of this binary, with a pipe for their device.
// Their arguments are a directory, and the step at which a worker freezes its keeper.
const freezeGivingAway, freezeTakingOver = "freeze-giving-away", "freeze-taking-over"

func TestMain(m *testing.M) {
	stepWait = 8 * time.Second
	var err error
	switch args := append(os.Args, ""); args[1] {
	case "keep":
		err = runKeeper(os.Args[2:])
	case "mount":
		err = runWorker()
	default:
		m.Run()
		return
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func connect(dir string) (*Client, error) {
	conn, err := dial(dir, os.Geteuid(), 1)
	if err != nil {
		return nil, err
	}
	c := &Client{keeper: newPeer(conn)}
	hello, err := c.receive(context.Background(), kindHello, stepWait)
	if c.files = hello.files; err != nil {
		c.Close()
	}
	return c, err
}

func runKeeper(args []string) (err error) {
	k := Keeper{Command: Command{Args: args}, SocketDir: args[0], Mounted: func() {}, Serving: func() {}, Log: slog.Default()}
	if k.Predecessor, err = connect(args[0]); err != nil && err != ErrNoKeeper {
		return err
	}
	return k.Run(context.Background())
}

// runWorker writes the IDs of its keeper and of itself to a file when it begins to serve.
func runWorker() error {
	var fd int
	_, _ = fmt.Sscanf(os.Args[2], "--worker=%d", &fd) // Join checks it
	w, ctx, err := Join(context.Background(), fd)
	if err != nil {
		return err
	}
	if pipe := make([]int, 2); w.IsSuccessor() {
		err = w.Prepared(w.State)
	} else if err = syscall.Pipe(pipe); err == nil {
		err = w.Mounted(1, []byte("state"), Files{DeviceFile: pipe[0], "other end": pipe[1]})
	}
	if err != nil {
		return err
	}
	if slices.Contains(w.Args, freezeTakingOver) {
		freeze(os.Getppid())
	}
	w.OnRetire(func() error {
		if slices.Contains(w.Args, freezeGivingAway) && !w.IsSuccessor() {
			freeze(os.Getppid())
		}
		w.Retired()
		os.Exit(0)
		return nil
	})
	w.Serving()
	if err = os.WriteFile(filepath.Join(w.Args[0], "serving"), fmt.Appendln(nil, os.Getppid(), os.Getpid()), 0o600); err == nil {
		<-ctx.Done()
	}
	return err
}

// freeze returns once no thread of a process runs.
func freeze(pid int) {
	_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have ended
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, thread := range threads {
		for state := "R"; state != "T" && state != ""; {
			state, _ = statusOf(thread)
		}
	}
}

func startKeeper(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", append([]string{"keep"}, args...)...)
	cmd.Stdout, cmd.Stderr = new(strings.Builder), t.Output()
	want(t, cmd.Start(), "")
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	return cmd
}

// awaitWorker returns the worker of a keeper, once that is not the earlier one.
func awaitWorker(t *testing.T, keeper *exec.Cmd, earlier int) (worker int) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for parent, tick := 0, time.Tick(blockedPoll); parent != keeper.Process.Pid || worker == earlier; <-tick {
		text, _ := os.ReadFile(filepath.Join(keeper.Args[2], "serving"))
		if _, err := fmt.Sscan(string(text), &parent, &worker); time.Now().After(deadline) {
			t.Fatalf("%q serves: %v", text, err)
		}
	}
	return worker
}

func requestUpgrade(t *testing.T, dir string) error {
	c, err := connect(dir)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Upgrade(t.Context(), Command{Args: []string{dir}}, 0)
}

// want checks that err has a text, or is nil for "".
func want(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %q", err, text)
	}
}

func TestFrozenWorkerFailsAnUpgrade(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	k := startKeeper(t, dir)
	worker := awaitWorker(t, k, 0)
	freeze(worker)
	want(t, requestUpgrade(t, dir), "cannot hand over: there was no response")
	want(t, requestUpgrade(t, dir), "has not responded to an earlier upgrade")
	want(t, syscall.Kill(worker, syscall.SIGCONT), "")
	awaitWorker(t, k, worker) // although no crash is allowed
	want(t, requestUpgrade(t, dir), "")
}

func TestMountReturnsFromAFrozenKeeper(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := startKeeper(t, dir)
	worker := awaitWorker(t, old, 0)
	next := startKeeper(t, dir, freezeTakingOver)
	awaitWorker(t, old, worker)
	want(t, next.Wait(), "killed")
	want(t, requestUpgrade(t, dir), "")
}

func TestMountStaysWithAFrozenKeeper(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := startKeeper(t, dir, freezeGivingAway)
	worker := awaitWorker(t, old, 0)
	next := startKeeper(t, dir)
	want(t, next.Wait(), "exit status 1")
	want(t, errors.New(fmt.Sprint(next.Stdout)), "no response")
	want(t, requestUpgrade(t, dir), "keeper has not responded")
	want(t, old.Process.Signal(syscall.SIGCONT), "")
	awaitWorker(t, old, worker)
	want(t, requestUpgrade(t, dir), "")
}
