package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Mount is a mount process and its directory.
type Mount struct {
	Dir string

	log    string
	proc   *process
	waited bool // Wait has returned how the process ended
}

// StartMount mounts target ("" is all buckets, else BUCKET[/PREFIX]) of the
// endpoint on dir, which is made, and returns when it can be used. args must leave its log as it is.
func StartMount(ctx context.Context, binary, endpoint, target, dir string, args ...string) (*Mount, error) {
	return startMount(ctx, 0, binary, endpoint, target, dir, args)
}

// StartMountApart is StartMount in a pid namespace of its own, as in a container: the mount cannot see who uses it. It takes root.
func StartMountApart(ctx context.Context, binary, endpoint, target, dir string, args ...string) (*Mount, error) {
	return startMount(ctx, syscall.CLONE_NEWPID, binary, endpoint, target, dir, args)
}

func startMount(ctx context.Context, clone uintptr, binary, endpoint, target, dir string, args []string) (*Mount, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil && !Mounted(dir) { // a failed mount has no attributes
		return nil, err
	}
	line := []string{"mount"}
	if target != "" {
		line = append(line, target)
	}
	cmd := exec.Command(binary, append(append(line, dir, "--endpoint", endpoint), args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: clone}
	m := &Mount{Dir: dir, log: dir + ".log"}
	log, err := os.OpenFile(m.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	// The kernel shows the mount before go-fuse has sent a request to itself, and a process that is killed in that never ends.
	starts := func() int { return strings.Count(m.Log(math.MaxInt), "msg=mounted") }
	before := starts()
	if m.proc, err = spawn(cmd); err != nil {
		return nil, err
	}
	err = Poll(ctx, startTime, func() error {
		if gone, err := m.proc.ended(); gone {
			return fmt.Errorf("the mount has ended: %w", err)
		}
		if !Mounted(dir) || starts() == before {
			return fmt.Errorf("%s is not mounted", dir)
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, m.Log(4<<10)), m.Detach())
	}
	return m, nil
}

// Mounted reports whether a FUSE filesystem is mounted on dir.
func Mounted(dir string) bool {
	raw, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(raw)) {
		if f := strings.Fields(line); len(f) > 2 && f[1] == dir && strings.HasPrefix(f[2], "fuse") {
			return true
		}
	}
	return false
}

// Unmount asks the mount process to end (SIGTERM): it flushes and unmounts. An
// exit code other than 0 is an error.
func (m *Mount) Unmount() error { return m.proc.end(syscall.SIGTERM, stopTime) }

// Detach takes the mount away by force: what a test does in the end.
func (m *Mount) Detach() error {
	if m.waited {
		return Detach(m.Dir)
	}
	return errors.Join(m.proc.end(syscall.SIGTERM, detachTime), Detach(m.Dir))
}

// Detach removes the FUSE mount on dir, if there is one, whether or not it is in use or alive.
func Detach(dir string) error {
	switch {
	case !Mounted(dir):
		return nil
	case os.Geteuid() == 0:
		return syscall.Unmount(dir, syscall.MNT_DETACH)
	}
	if out, err := exec.Command("fusermount3", "-uz", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("fusermount3: %w: %s", err, out)
	}
	return nil
}

// Pid returns the process that was started, which is the keeper if the mount has one.
func (m *Mount) Pid() int { return m.proc.cmd.Process.Pid }

// Worker returns the process that serves the mount: the keeper's latest child, or else Pid.
func (m *Mount) Worker() int {
	worker, latest := m.Pid(), int64(-1)
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		const parentAt, startAt = 1, 19
		if fields := procStat(dir); len(fields) > startAt && fields[0] != "Z" && fields[parentAt] == strconv.Itoa(m.Pid()) {
			if start, _ := strconv.ParseInt(fields[startAt], 10, 64); start >= latest {
				worker, _ = strconv.Atoi(filepath.Base(dir))
				latest = start
			}
		}
	}
	return worker
}

// procStat returns the fields of a process or thread in /proc, from its state on.
func procStat(dir string) []string {
	text, _ := os.ReadFile(dir + "/stat") // there is none once it has ended
	return strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
}

// awaitState waits until each thread of a process has one of some states, or has ended.
func awaitState(pid int, states string) error {
	return Poll(context.Background(), startTime, func() error {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
		for _, thread := range threads {
			if fields := procStat(thread); len(fields) > 0 && !strings.Contains(states, fields[0]) {
				return fmt.Errorf("%s has the state %s", thread, fields[0])
			}
		}
		return nil
	})
}

// Kill ends the mount's processes at once (SIGKILL) and leaves what is then on Dir.
func (m *Mount) Kill() error {
	worker := m.Worker()
	if err := m.proc.cmd.Process.Kill(); err != nil {
		return err
	}
	<-m.proc.done
	return awaitState(worker, "ZX")
}

// Wait returns once the mount has ended by itself, with its error.
func (m *Mount) Wait() error {
	m.waited = true
	return m.proc.end(0, stopTime)
}

// Pause stops the process that serves the mount in its tracks (SIGSTOP); Resume lets it go on.
func (m *Mount) Pause() error {
	worker := m.Worker()
	if err := syscall.Kill(worker, syscall.SIGSTOP); err != nil {
		return err
	}
	return awaitState(worker, "TZX") // its threads go on answering until the last one has stopped
}

// Resume undoes Pause.
func (m *Mount) Resume() error {
	if gone, _ := m.proc.ended(); gone {
		return os.ErrProcessDone
	}
	return syscall.Kill(m.Worker(), syscall.SIGCONT)
}

// PeakMemory is the most memory that the process that serves the mount ever had resident, in bytes.
func (m *Mount) PeakMemory() (int64, error) { return procStatus(m.Worker(), "VmHWM:") }

// KeeperMemory is the private memory of the keeper, in bytes.
func (m *Mount) KeeperMemory() (int64, error) { return procStatus(m.Pid(), "RssAnon:") }

// Log is the end of what the mount logged.
func (m *Mount) Log(last int) string {
	raw, err := os.ReadFile(m.log)
	if err != nil {
		return err.Error()
	}
	return string(raw[max(0, len(raw)-last):])
}

// diskUsage is the space that the files below dir take, in bytes, without their holes.
func diskUsage(dir string) (total int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				total += min(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*512)
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // it went while we looked
			return nil
		}
		return err
	})
	return total, err
}
