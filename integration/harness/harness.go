// Package harness runs real bucketdb processes on loopback ports in temporary
// directories: it starts them and waits until they serve, stops, kills and
// pauses them, and mounts them.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"
)

const (
	startTime  = 2 * time.Minute
	stopTime   = 45 * time.Second
	detachTime = 20 * time.Second

	minPollPause = 5 * time.Millisecond
	maxPollPause = 500 * time.Millisecond
)

// Build makes the binary in dir, which race says with the race detector, and
// returns its path.
func Build(ctx context.Context, dir string, race bool) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "bucketdb")
	// The other settings of scripts/go are inherited in GOFLAGS. The race detector needs cgo.
	args, cgo := []string{"build", "-trimpath", "-ldflags=-s -w", "-o", path}, "CGO_ENABLED=0"
	if race {
		args, cgo = append(args, "-race"), "CGO_ENABLED=1"
	}
	cmd := exec.CommandContext(ctx, "go", append(args, "./cmd/bucketdb")...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), cgo)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
}

// Root is the module's directory.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("harness: no go.mod above the working directory")
		}
		dir = parent
	}
}

// The ports of FreeAddress lie below those that Linux assigns to connections and to port 0.
const firstPort, ports = 20_000, 12_000

// claims keeps the sockets of FreeAddress open until the process ends.
var claims sync.Map

// FreeAddress returns a loopback address that nothing listens on. No other caller gets it, in this
// process or another, until this process ends: its user may not listen yet, or may be restarting.
func FreeAddress() (string, error) {
	port, err := FreePorts(1)
	if err != nil {
		return "", err
	}
	return loopback(port), nil
}

// FreePorts is FreeAddress for some consecutive ports. It returns the first.
func FreePorts(count int) (first int, err error) {
	for range 1000 {
		first, err = firstPort+rand.IntN(ports-count+1), nil
		for port := first; port < first+count && err == nil; port++ {
			err = claimAddress(loopback(port))
		}
		if err == nil {
			return first, nil
		}
	}
	return 0, fmt.Errorf("harness: no free port: %w", err)
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func claimAddress(address string) error {
	claim, err := net.Listen("unix", "@bucketdb-tests/"+address)
	if err != nil {
		return err
	}
	claims.Store(address, claim)
	probe, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return probe.Close()
}

// Poll asks until ok holds. It gives up after limit, and when ctx ends, with
// the last reason that ok gave. The pause grows with the time waited, so that
// polling does not take the processors from what it waits for.
func Poll(ctx context.Context, limit time.Duration, ok func() error) error {
	start := time.Now()
	for {
		err := ok()
		if err == nil {
			return nil
		}
		if time.Since(start) > limit {
			return fmt.Errorf("not within %s: %w", limit, err)
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(min(minPollPause+time.Since(start)/10, maxPollPause)):
		}
	}
}

// process is one child whose end is waited for exactly once.
type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when it has ended
	err  error         // how; read it after done
}

// spawn starts a child that dies with this process. What the kernel watches is the
// thread that started it: it is kept for as long as the child runs, since a test
// may have threads end.
func spawn(cmd *exec.Cmd) (*process, error) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	p := &process{cmd: cmd, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
			close(p.done)
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// ended reports how the child ended, if it has.
func (p *process) ended() (bool, error) {
	select {
	case <-p.done:
		return true, p.err
	default:
		return false, nil
	}
}

// end sends a signal and waits; a child that does not heed it in time is killed.
func (p *process) end(sig syscall.Signal, limit time.Duration) error {
	if gone, err := p.ended(); gone {
		return err
	}
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-p.done:
		return p.err
	case <-time.After(limit):
		_ = p.cmd.Process.Kill() // it may have ended now; what counts is below
		<-p.done
		return fmt.Errorf("%s did not end within %s of %s", p.cmd.Path, limit, sig)
	}
}
