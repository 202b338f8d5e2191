//go:build linux

package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// requestWait bounds the wait for a client's request.
	requestWait = 10 * time.Second
	// exitWait is how long a retired worker may take to exit.
	exitWait = 10 * time.Second
)

// stepWait bounds the wait for one step of a candidate. A wait for a process that is itself waiting takes
// a multiple. Tests shorten it.
var stepWait = time.Minute

// serveClient serves one request, and reports whether another keeper has taken the mount.
func (k *Keeper) serveClient(ctx context.Context, client *peer) (taken bool) {
	defer client.close()
	if !k.isConnected() {
		return false
	}
	if k.worker.retiring {
		client.send(failure(fmt.Errorf("the running process, %s, has not responded to an earlier upgrade; if it is stopped, continue it", k.worker.proc)))
		return false
	}
	client.send(message{Kind: kindHello, Command: k.launch.Command, files: Files{programFile: k.launch.program}})
	m, err := k.await(ctx, client, nil, requestWait)
	defer m.files.close()
	switch {
	case err != nil:
	case m.Kind == "":
		return false
	case m.Kind == kindUpgrade:
		if err = k.upgrade(ctx, client, m); err == nil {
			client.send(message{Kind: kindServing})
		}
	case m.Kind == kindTake:
		err = k.giveAway(ctx, client)
		taken = err == nil
	default:
		err = message{Kind: m.Kind, Text: m.Text}.expect(kindUpgrade)
	}
	if err != nil {
		k.Log.Warn("the mount was not upgraded", "error", err)
		client.send(failure(err))
	}
	return taken
}

// await returns the next message of a peer, unless the worker or the client, which may be nil, end first.
// Neither has anything else to say, except for kindReplace, which an upgrade makes needless.
func (k *Keeper) await(ctx context.Context, from, client *peer, limit time.Duration) (message, error) {
	var worker, left chan message
	if k.worker != nil && k.worker.peer != from {
		worker = k.worker.messages
	}
	if client != nil {
		left = client.messages
	}
	for timeout := time.After(limit); ; {
		select {
		case m := <-from.messages:
			if m.Kind != kindReplace {
				return m, nil
			}
		case m := <-worker:
			if m.Kind != kindReplace {
				return message{}, errors.New("the running process has ended meanwhile")
			}
		case <-left:
			return message{}, errors.New("the request was withdrawn")
		case <-ctx.Done():
			return message{}, errors.New("the mount is being unmounted")
		case <-timeout:
			return message{}, fmt.Errorf("there was no response within %v", limit)
		}
	}
}

// awaitStep is await for a candidate's message of a kind.
func (k *Keeper) awaitStep(ctx context.Context, candidate, client *peer, step kind) (m message, err error) {
	if m, err = k.await(ctx, candidate, client, stepWait); err == nil {
		err = m.expect(step)
	}
	return m, err
}

// upgrade replaces the worker by one with another program and other settings.
func (k *Keeper) upgrade(ctx context.Context, client *peer, request message) error {
	program, ok := request.files[programFile]
	if !ok {
		return errors.New("the request has no program")
	}
	old := k.launch.program
	err := k.replaceWorker(ctx, launch{request.Command, program, k.launch.state}, client, func(string) error { return k.retire(ctx) })
	if err == nil {
		request.files[programFile], k.MaxRestarts, k.restarts, k.givingUp = old, request.MaxRestarts, nil, nil
	}
	return err
}

// replaceAtRequest is upgrade to the same program and settings, for a worker that has got a signal.
func (k *Keeper) replaceAtRequest(ctx context.Context) {
	if k.worker.retiring || ctx.Err() != nil || !k.isConnected() {
		return
	}
	if err := k.replaceWorker(ctx, k.launch, nil, func(string) error { return k.retire(ctx) }); err != nil {
		k.Log.Error("the mount's worker was not replaced, and the mount goes on", "error", err)
	}
}

// replaceWorker starts a candidate, calls retire once that is prepared, and has it serve.
func (k *Keeper) replaceWorker(ctx context.Context, l launch, client *peer, retire func(candidate string) error) error {
	candidate, err := k.spawn(l, true)
	if err != nil {
		return err
	}
	failed := func(what string, err error) error {
		if state := candidate.end(); err == errGone {
			err = fmt.Errorf("%s; the mount's log may say more", describe(state))
		}
		return fmt.Errorf("%s: %w", what, err)
	}
	m, err := k.awaitStep(ctx, candidate.peer, client, kindPrepared)
	if err != nil {
		return failed("the new process cannot start", err)
	}
	candidate.watch(m.Proc)
	if err := retire(m.Proc); err != nil {
		candidate.end()
		return err
	}
	candidate.send(message{Kind: kindServe})
	if _, err := k.awaitStep(context.WithoutCancel(ctx), candidate.peer, nil, kindServing); err != nil {
		return failed("the new process cannot take over", err)
	}
	l.state = m.State
	k.launch, k.worker = l, candidate
	return nil
}

// retire leaves the keeper without a worker, unless it fails. A late response goes to handle.
func (k *Keeper) retire(ctx context.Context) error {
	k.worker.send(message{Kind: kindRetire})
	m, err := k.await(ctx, k.worker.peer, nil, 2*stepWait)
	if k.worker.retiring = err != nil; err == nil {
		err = m.expect(kindRetired)
	}
	if err != nil {
		return fmt.Errorf("the running process cannot hand over: %w", err)
	}
	k.dismiss()
	return nil
}

// dismiss gives up a worker that has retired.
func (k *Keeper) dismiss() {
	old := k.worker
	k.worker = nil
	go func() {
		select {
		case <-old.exited:
		case <-time.After(exitWait):
		}
		old.end()
	}()
}

// giveAway is upgrade with another keeper as the candidate.
func (k *Keeper) giveAway(ctx context.Context, next *peer) error {
	kill, release := killerOf(next.conn)
	defer release()
	next.send(message{Kind: kindStart, State: k.launch.state, Connection: k.connection, files: k.files})
	m, err := k.awaitStep(ctx, next, nil, kindPrepared)
	if err != nil {
		return err
	}
	if err := k.retire(ctx); err != nil {
		return err
	}
	next.send(message{Kind: kindServe})
	done := make(chan struct{})
	defer close(done)
	go func() {
		if awaitBlocked(m.Text, done) { // its worker would keep the socket open
			_ = next.conn.CloseRead() // it may be closed already
		}
	}()
	if err = k.awaitTakeover(next, kill); err != nil {
		k.listen() // the other may have replaced the socket
	}
	return err
}

// awaitTakeover returns once another keeper serves the mount or, with an error, has no worker left.
func (k *Keeper) awaitTakeover(next *peer, kill func() error) error {
	for range 2 { // one wait also runs out if this process was the frozen one
		if m, err := k.await(context.Background(), next, nil, stepWait); err == nil {
			return m.expect(kindServing)
		}
	}
	if err := kill(); err != nil {
		k.Log.Error("programs wait for a keeper that has not finished taking the mount over; kill it", "error", err)
		return (<-next.messages).expect(kindServing)
	}
	for m := range next.messages { // its last words no longer hold
		m.files.close()
	}
	return fmt.Errorf("the new keeper was killed, since it has not responded within %v", 2*stepWait)
}

// takeOver is the other side of giveAway.
func (k *Keeper) takeOver(ctx context.Context) error {
	old := k.Predecessor.keeper
	defer k.Predecessor.Close()
	old.send(message{Kind: kindTake})
	m, err := k.awaitStep(ctx, old, nil, kindStart)
	if err != nil {
		return err
	}
	k.files, k.connection, k.launch.state = m.files, m.Connection, m.State
	// The worker inherits the socket. If this process is killed, the other then waits for that one's end too.
	raw, _ := old.conn.SyscallConn() // it is open
	if failed := raw.Control(func(fd uintptr) { _, err = unix.FcntlInt(fd, unix.F_SETFD, 0) }); failed != nil || err != nil {
		return errors.Join(failed, err)
	}
	err = k.replaceWorker(ctx, k.launch, old, func(candidate string) error {
		old.send(message{Kind: kindPrepared, Text: candidate})
		m, err := k.await(ctx, old, nil, 3*stepWait)
		return cmp.Or(err, m.expect(kindServe))
	})
	if err != nil {
		old.send(failure(err))
		return err
	}
	k.adopt()
	old.send(message{Kind: kindServing})
	k.handle(message{Kind: kindServing})
	return nil
}
