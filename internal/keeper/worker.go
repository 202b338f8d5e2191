//go:build linux

package keeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"
)

// Worker is a worker's link to its keeper.
type Worker struct {
	Command
	// State and Files are what the first worker has passed to Mounted, and empty for that one.
	State []byte
	Files Files
	// Candidate says that another worker is serving, and goes on if this one fails.
	Candidate bool
	// Crashes counts the workers of this keeper that have crashed.
	Crashes int
	// Last says that so many have crashed that the keeper gives the mount up. This one must only fail the mount
	// if changes are unsent, and otherwise exit.
	Last bool
	// Failed ends once the mount fails every call.
	Failed context.Context

	keeper   *peer
	requests chan message
	retire   atomic.Pointer[func() error]
	start    func()        // see OnServing
	serving  chan struct{} // closed by Serving
	fail     context.CancelFunc
}

var errOldKeeper = errors.New("the mount was started by a release before 0.5.0, whose keeper cannot run this one; let it store its queue, for which a node must run 0.5.0, and then unmount it and mount again")

// Join connects to the keeper by the descriptor that WorkerFlag names. The context ends when the keeper
// is asked to unmount.
func Join(ctx context.Context, fd int) (*Worker, context.Context, error) {
	_ = os.WriteFile("/proc/self/comm", []byte(filepath.Base(os.Args[0])), 0) // ps would show the number of a descriptor
	endExemption()
	keeper, err := peerAt(fd)
	if err != nil {
		return nil, nil, err
	}
	m := <-keeper.messages
	if err = m.expect(kindStart); err == nil && !m.HandlesSignals {
		err = errOldKeeper
	}
	if err != nil {
		keeper.send(failure(err))
		return nil, nil, err
	}
	w := &Worker{Command: m.Command, State: m.State, Files: m.files, Candidate: m.Candidate, Crashes: m.Crashes, Last: m.Last,
		keeper: keeper, requests: make(chan message, 1), start: func() {}, serving: make(chan struct{})}
	w.Failed, w.fail = context.WithCancel(context.Background())
	ctx, stop := context.WithCancel(ctx)
	go w.follow(stop)
	return w, ctx, nil
}

func (w *Worker) follow(stop func()) {
	defer close(w.requests)
	for m := range w.keeper.messages {
		switch m.Kind {
		case kindStop:
			stop()
		case kindServe:
			w.requests <- m
		case kindRetire:
			if err := (*w.retire.Load())(); err != nil {
				w.Fail(err)
			}
		}
	}
}

// stopWait is how long the keeper has to pass on a signal that both processes have got.
const stopWait = time.Second

// ReplaceOn has the worker replaced when it gets a signal, until ctx ends, which is that of Join. Call it
// after Serving.
//
// Only the keeper ends a mount. A watchdog for memory picks the worker, as the larger process, and if
// that unmounted, programs would go on writing to the directory beneath.
func (w *Worker) ReplaceOn(ctx context.Context, signals <-chan os.Signal, log *slog.Logger) {
	for signal := range signals {
		select {
		case <-ctx.Done():
			return
		case <-time.After(stopWait):
		}
		log.Warn("the mount's worker got a signal, and asks to be replaced; to unmount, signal its keeper", "signal", signal, "keeper", os.Getppid())
		w.keeper.send(message{Kind: kindReplace})
	}
}

// IsSuccessor reports whether there is a mount to take over. w may be nil.
func (w *Worker) IsSuccessor() bool { return w != nil && w.State != nil }

// Mounted gives the keeper what a successor needs.
func (w *Worker) Mounted(connection uint32, state []byte, files Files) error {
	return w.awaitTurn(message{Kind: kindMounted, Connection: connection, State: state, files: files})
}

// Prepared says that a successor is ready, with the state for its own successors. It returns once no
// other worker uses the files.
func (w *Worker) Prepared(state []byte) error {
	return w.awaitTurn(message{Kind: kindPrepared, State: state})
}

func (w *Worker) awaitTurn(m message) error {
	w.keeper.send(m)
	if err := (<-w.requests).expect(kindServe); err != nil {
		return fmt.Errorf("the mount's keeper: %w", err)
	}
	return nil
}

// OnRetire sets the function that ends the worker's use of the files, and then calls Retired. After an
// error the worker must go on. OnRetire must precede Serving.
func (w *Worker) OnRetire(retire func() error) {
	w.retire.Store(new(func() error {
		<-w.serving
		return retire()
	}))
}

// OnServing sets the function with which a candidate begins to serve. Until Serving the keeper would restart
// the old program, which may be unable to adopt this one's changes.
func (w *Worker) OnServing(start func()) { w.start = start }

// NoteFailure ends Failed.
func (w *Worker) NoteFailure() { w.fail() }

// Serving says that programs can use the mount.
func (w *Worker) Serving() {
	w.keeper.send(message{Kind: kindServing})
	w.start()
	close(w.serving)
}

// Retired lets the successor serve.
func (w *Worker) Retired() { w.keeper.send(message{Kind: kindRetired}) }

// Fail reports why the worker cannot do what was asked.
func (w *Worker) Fail(err error) { w.keeper.send(failure(err)) }
