package device

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// firstRound is how long a drain holds all requests back before it lets them start once.
const firstRound = 500 * time.Millisecond

type stage int

const (
	serving  stage = iota
	draining       // requests are read, but only some start
	stopped        // none is running, and no more are read
)

// pause is the part of Conn that holds requests back.
type pause struct {
	stage   stage
	pausing chan struct{} // closed unless the stage is serving
	held    []heldRequest
}

type heldRequest struct {
	*slot
	start chan struct{}
}

// Pausing returns a channel that is closed when a handler that waits for a lock should return Again.
func (c *Conn) Pausing() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pausing
}

// admit returns once a request may start. Call leave after its reply.
func (c *Conn) admit(s *slot) {
	c.mu.Lock()
	// Running requests may wait for these, which come to an end by themselves.
	if c.stage == serving || c.stage == draining && (s.header().Opcode == opRelease || s.isPage() || s.isForget()) {
		c.running[s.header().Unique] = struct{}{}
		c.mu.Unlock()
		return
	}
	start := make(chan struct{})
	c.held = append(c.held, heldRequest{s, start})
	c.mu.Unlock()
	<-start
}

func (c *Conn) leave(unique uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.running, unique)
	c.stopIfDrained()
}

// stopIfDrained ends a drain. The caller holds mu.
func (c *Conn) stopIfDrained() {
	if c.stage == draining && len(c.running) == 0 {
		c.stage = stopped
	}
}

// startHeld starts some of the requests that are held back. The caller holds mu.
func (c *Conn) startHeld(selects func(*slot) bool) {
	c.held = slices.DeleteFunc(c.held, func(r heldRequest) bool {
		if !selects(r.slot) {
			return false
		}
		c.running[r.header().Unique] = struct{}{}
		close(r.start)
		return true
	})
}

// Pause returns once no handler is running, and this process uses neither the device's queue nor the
// slots. Another process can then take the connection over. Otherwise call Resume, also after an error.
func (c *Conn) Pause(ctx context.Context) error {
	c.mu.Lock()
	c.stage = draining
	close(c.pausing)
	c.stopIfDrained()
	c.mu.Unlock()
	for round, since := firstRound, time.Now(); ; {
		over := time.Since(since) > round
		if over {
			round, since = 2*round, time.Now()
		}
		if paused, err := c.advancePause(over); paused || err != nil {
			return err
		}
		if wait.Sleep(ctx, retryDelay) != nil {
			return context.Cause(ctx)
		}
	}
}

func (c *Conn) advancePause(startAll bool) (paused bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.HasEnded():
		return false, unix.ENODEV
	case c.stage == draining:
		c.startHeld(func(s *slot) bool {
			return s.header().Opcode != opAwaitLock && (startAll || c.notifying[s.header().NodeId] > 0)
		})
	case c.readers > 0: // a signal restarts their reads, which then do not wait
		if err = c.setNonblock(true); err == nil {
			err = procfs.SignalOwnThreads(unix.SIGURG)
		}
	default:
		paused = c.loops == len(c.held)
	}
	return paused, err
}

// Resume undoes Pause.
func (c *Conn) Resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stage == serving {
		return
	}
	c.stage, c.pausing = serving, make(chan struct{})
	c.startHeld(func(*slot) bool { return true })
	if !c.HasEnded() && c.setNonblock(false) == nil {
		c.spawn(c.loop)
	}
}

func (c *Conn) setNonblock(on bool) (err error) {
	if c.raw.Control(func(fd uintptr) { err = unix.SetNonblock(int(fd), on) }) != nil {
		return unix.ENODEV
	}
	return err
}

// HasEnded reports whether the kernel is known to have ended the connection.
func (c *Conn) HasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}
