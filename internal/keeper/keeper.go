//go:build linux

package keeper

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// RestartWindow is the time in which Keeper.MaxRestarts applies.
	RestartWindow = 10 * time.Minute
	// restartDelay is the pause after a successor that could not start.
	restartDelay = 500 * time.Millisecond
	// maxExtraDelay bounds how much that pause grows.
	maxExtraDelay = 5 * time.Second
)

// DeviceFile is the name of /dev/fuse among Files.
const DeviceFile = "device"

// Keeper runs the workers of one mount.
type Keeper struct {
	Command Command
	// SocketDir is where it listens; "" is the default for its user.
	SocketDir   string
	MaxRestarts int
	// Predecessor, if not nil, is a keeper whose mount it takes over, instead of mounting.
	Predecessor *Client
	// Mounted is called before the first request is served, and Serving once programs can use the mount.
	Mounted, Serving func()
	Log              *slog.Logger

	launch     launch
	files      Files
	connection uint32
	worker     *process
	serving    bool // the worker has said so
	announced  bool // Serving was called
	socket     *socket
	crashes    int
	restarts   []time.Time
	givingUp   error // not nil once the last worker was started

	obstacle   string    // why successors cannot start; "" once one has
	obstructed time.Time // since when they cannot
}

// Run returns once the mount has ended, or another keeper has it. The end of ctx unmounts.
func (k *Keeper) Run(ctx context.Context) (err error) {
	runtime.LockOSThread() // see spawn
	defer runtime.UnlockOSThread()
	_ = ExemptFromOOMKills() // only root may
	if k.launch.program, err = ownProgram(); err != nil {
		return err
	}
	defer func() {
		k.socket.close()
		k.files.close()
		unix.Close(k.launch.program)
	}()
	if k.launch.Command = k.Command; k.Predecessor != nil {
		err = k.takeOver(ctx)
	} else {
		k.worker, err = k.spawn(k.launch, false)
	}
	for over := false; err == nil && !over; {
		over, err = k.supervise(ctx)
	}
	return err
}

// supervise follows one worker until it has a successor, or the keeper's work is over.
func (k *Keeper) supervise(ctx context.Context) (over bool, err error) {
	complaint, starting := "", time.After(stepWait)
	for worker, stopping := k.worker, ctx.Done(); worker == k.worker; {
		var clients chan *net.UnixConn
		if k.serving && k.socket != nil {
			clients = k.socket.clients
		}
		stop := stopping
		if k.announced && !k.serving { // a successor can unmount only once it serves
			stop = nil
		}
		select {
		case <-stop:
			stopping = nil
			worker.send(message{Kind: kindStop})
		case <-starting:
			if k.files != nil && worker.proc == "" { // it may be reading a file of its own mount
				return k.afterExit(ctx, fmt.Sprint("it has not started within ", stepWait))
			}
		case conn := <-clients:
			if k.serveClient(ctx, newPeer(conn)) {
				return true, nil
			}
		case m, ok := <-worker.messages:
			if !ok {
				return k.afterExit(ctx, complaint)
			}
			if !k.serving {
				complaint = m.Text
			}
			if m.Kind == kindReplace {
				k.replaceAtRequest(ctx)
			} else {
				k.handle(m)
			}
		}
	}
	if k.worker == nil { // it has retired late, or for a candidate that has failed
		err = k.restart()
	}
	return false, err
}

// handle processes a message of a worker that is starting, or its late response to kindRetire.
func (k *Keeper) handle(m message) {
	switch m.Kind {
	case kindRetired:
		k.dismiss()
	case kindFailed:
		k.worker.retiring = false
	case kindMounted:
		k.files, k.connection = m.files, m.Connection
		k.adopt()
		fallthrough
	case kindPrepared:
		k.launch.state, k.obstacle = m.State, ""
		k.worker.watch(m.Proc)
		k.worker.send(message{Kind: kindServe})
	case kindServing:
		if k.serving = true; !k.announced {
			if k.announced = true; k.Predecessor != nil || k.crashes > 0 {
				k.Log.Info("mounted") // as a first worker does, since programs wait for that line
			}
			k.Serving()
		}
	}
}

// adopt makes this the keeper that clients find.
func (k *Keeper) adopt() {
	k.listen()
	k.Mounted()
}

func (k *Keeper) listen() {
	if k.socket.isInPlace() {
		return
	}
	k.socket.close()
	var err error
	if k.socket, err = listen(k.SocketDir, k.connection); err != nil {
		k.Log.Warn("the mount cannot be upgraded, because its keeper has no socket; choose another --keeper-dir", "error", err)
	}
}

// afterExit restarts a worker that has crashed, or could not start.
func (k *Keeper) afterExit(ctx context.Context, complaint string) (over bool, err error) {
	state := k.worker.end()
	exited, reason := state != nil && state.Exited(), cmp.Or(complaint, describe(state))
	switch {
	case k.givingUp != nil && !(exited && k.serving):
		return true, k.givingUp
	case exited && state.Success() && !k.isConnected():
		return true, nil
	case exited && !state.Success() && (k.files == nil || state.ExitCode() != exitPanic && (k.serving || !k.announced)):
		return true, ExitError(state.ExitCode())
	case k.files == nil:
		return true, fmt.Errorf("the mount's process has ended while mounting: %s", reason)
	case exited && complaint != "" && k.worker.proc == "" && k.waitOut(ctx, complaint):
		return false, k.restart()
	}
	k.crashes++
	k.restarts = slices.DeleteFunc(k.restarts, func(at time.Time) bool { return time.Since(at) > RestartWindow })
	if len(k.restarts) >= k.MaxRestarts {
		if k.givingUp != nil {
			return true, k.givingUp
		}
		k.givingUp = fmt.Errorf("giving the mount up after %d restarts in %.0f minutes (--max-restarts); the last process ended with: %s",
			len(k.restarts), RestartWindow.Minutes(), reason)
		k.Log.Error("the mount's process has crashed too often; a last one looks for unsent changes", "reason", reason)
		if k.restart() != nil {
			return true, k.givingUp
		}
		return false, nil
	}
	k.restarts = append(k.restarts, time.Now())
	if k.Log.Error("the mount's process has crashed; starting another", "reason", reason); exited && !k.serving {
		time.Sleep(restartDelay)
	}
	return false, k.restart()
}

// waitOut pauses after a successor has said why it cannot start, and reports whether to try another
// without counting a crash. That successor has not touched the mount, and somebody may be about to put
// back a file that it needs. Programs wait meanwhile, so this lasts only for RestartWindow.
func (k *Keeper) waitOut(ctx context.Context, obstacle string) bool {
	if k.obstacle == "" {
		k.obstructed = time.Now()
	}
	waited := time.Since(k.obstructed)
	if waited > RestartWindow || !k.isConnected() {
		return false
	}
	if obstacle != k.obstacle {
		k.obstacle = obstacle
		k.Log.Error("the mount's next process cannot start; programs wait until that is corrected, and lose their locks after about 30 s", "reason", obstacle, "limit", RestartWindow)
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(restartDelay + min(waited/10, maxExtraDelay)):
		return true
	}
}

// restart starts a successor. It tries several times, since the machine may be short of memory.
func (k *Keeper) restart() (err error) {
	k.serving = false
	for try := 0; ; try++ {
		if k.worker, err = k.spawn(k.launch, false); err == nil || try >= k.MaxRestarts {
			return err
		}
		time.Sleep(restartDelay)
	}
}

// isConnected reports whether the kernel still has the connection, and so no other has its number.
func (k *Keeper) isConnected() bool {
	device, ok := k.files[DeviceFile]
	polled := []unix.PollFd{{Fd: int32(device)}}
	_, _ = unix.Poll(polled, 0) // it reports an end even if it is interrupted
	return ok && polled[0].Revents == 0
}
