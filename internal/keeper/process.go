//go:build linux

package keeper

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// WorkerFlag is the flag of "mount" that makes the process a worker. Its value is for Join.
const WorkerFlag = "worker"

const (
	// dyingPoll is how often a worker is inspected. No signal tells of a process that cannot finish its
	// exit.
	dyingPoll = 500 * time.Millisecond
	// A killed worker counts as gone once its threads have been seen blocked so many times in a row.
	blockedPolls, blockedPoll = 20, 10 * time.Millisecond
	// exitPanic is the status with which Go ends a program.
	exitPanic = 2
)

// launch is how to start a worker.
type launch struct {
	Command
	program int
	state   []byte
}

// process is a worker, from its keeper's side.
type process struct {
	*peer
	cmd    *exec.Cmd
	exited chan struct{}
	proc   string // as in message, once that is known
	// retiring says that the keeper has stopped waiting for its response to kindRetire.
	retiring bool
}

// spawn starts a worker. Its thread must last, since the kernel kills the worker when that ends.
func (k *Keeper) spawn(l launch, candidate bool) (*process, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	defer unix.Close(pair[1])
	p := &process{exited: make(chan struct{})}
	if p.peer, err = peerAt(pair[0]); err != nil {
		return nil, err
	}
	// The socket keeps its number. ExtraFiles would displace inherited descriptors, which settings may name.
	p.cmd = &exec.Cmd{Path: fmt.Sprint("/proc/self/fd/", l.program), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		Args:        append([]string{os.Args[0], "mount", fmt.Sprintf("--%s=%d", WorkerFlag, pair[1]), "--"}, l.Args...),
		SysProcAttr: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}}
	if err := p.cmd.Start(); err != nil {
		p.close()
		return nil, fmt.Errorf("cannot run the program: %w", err)
	}
	go func() {
		defer close(p.exited)
		_ = p.cmd.Wait() // ProcessState has the result
	}()
	p.send(message{Kind: kindStart, Command: l.Command, State: l.state, Candidate: candidate, Crashes: k.crashes, Last: k.givingUp != nil && !candidate, HandlesSignals: true, files: k.files})
	return p, nil
}

// watch ends the process's messages when it begins to exit.
func (p *process) watch(proc string) {
	p.proc = proc
	go func() {
		tick := time.NewTicker(dyingPoll)
		defer tick.Stop()
		for !IsDying(proc) {
			select {
			case <-p.exited:
				return
			case <-tick.C:
			}
		}
		_ = p.conn.CloseRead() // it may be closed already
	}()
}

// end kills the process unless it is exiting, and returns once it can no longer read or answer a request.
// The result is nil if it is blocked in the kernel.
func (p *process) end() *os.ProcessState {
	_ = p.cmd.Process.Kill() // it may have exited
	defer p.close()
	if awaitBlocked(cmp.Or(p.proc, strconv.Itoa(p.cmd.Process.Pid)), p.exited) {
		return nil
	}
	return p.cmd.ProcessState
}

// awaitBlocked reports whether a process is dying and stays blocked, unless done is closed first.
func awaitBlocked(proc string, done <-chan struct{}) bool {
	for seen := 0; seen < blockedPolls; seen++ {
		select {
		case <-done:
			return false
		case <-time.After(blockedPoll):
		}
		if !IsDying(proc) || !isBlocked(proc) {
			seen = -1
		}
	}
	return true
}

// describe says how a process has ended.
func describe(s *os.ProcessState) string {
	if s == nil {
		return "killed while blocked in the kernel"
	}
	return s.String()
}

// isBlocked reports whether a process has threads left, and all are in waits that no signal ends.
func isBlocked(proc string) bool {
	threads, _ := filepath.Glob("/proc/" + proc + "/task/*")
	var states []string
	for _, thread := range threads {
		if state, _ := statusOf(thread); state != "" && state != "Z" && state != "X" {
			if call, _ := os.ReadFile(thread + "/syscall"); strings.HasPrefix(string(call), fmt.Sprintf("%d ", unix.SYS_READ)) {
				return false // it may still get a request
			}
			states = append(states, state)
		}
	}
	return slices.Equal(slices.Compact(states), []string{"D"})
}

// IsDying reports whether the main thread of a process has ended, or is about to. proc is its name in
// /proc.
func IsDying(proc string) bool {
	state, killed := statusOf("/proc/" + proc)
	return state == "Z" || killed
}

func statusOf(thread string) (state string, killed bool) {
	status, _ := os.ReadFile(thread + "/status") // there is none once it has exited
	for line := range strings.Lines(string(status)) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), ":\t"); name {
		case "State":
			state, _, _ = strings.Cut(value, " ")
		case "SigPnd", "ShdPnd":
			pending, _ := strconv.ParseUint(value, 16, 64)
			killed = killed || pending&(1<<(unix.SIGKILL-1)) != 0
		}
	}
	return state, killed
}

// ownProgram opens the running executable, even if its file has been replaced.
func ownProgram() (int, error) {
	fd, err := unix.Open("/proc/self/exe", unix.O_PATH|unix.O_CLOEXEC, 0)
	return fd, os.NewSyscallError("open /proc/self/exe", err)
}
