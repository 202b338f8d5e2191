// Package follow waits for the result of a cluster check, in the same way in a node and in a client.
package follow

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// freshAge is the age up to which a check counts as begun for its caller.
	freshAge = time.Second
	// maxAbsence bounds the wait for the node that runs a check.
	maxAbsence = 10 * time.Minute
	// retryPause precedes another request to that node, and restartPause the start of another check.
	retryPause, restartPause = time.Second, 300 * time.Millisecond
)

// State is what Run needs to know of a check.
type State struct {
	ID, Node  string
	Age       time.Duration
	Done      bool   // it has a result
	Error     string // why it has ended without one
	ErrorKind object.Kind
}

// Check is a caller's access to checks, whose status has the type S.
type Check[S any] struct {
	// Start starts a check, or describes the one that is running.
	Start func(context.Context) (S, error)
	// Await describes a check once it has ended, or after a while. It fails with KindNotFound if the
	// check is lost.
	Await func(ctx context.Context, id string) (S, error)
	State func(S) State

	// Attach accepts a check that began before the call, and so may have missed recent damage.
	Attach bool
	// Progress, unless nil, gets each status of a running check. An earlier one will not be accepted.
	Progress func(s S, earlier bool)
}

// Run returns a check that has a result. After an error it returns the last status that it has seen.
//
// If the node that runs the check fails, Run waits for it as long as the check had run, up to ten
// minutes, and then starts another. It starts none after a check that has failed or was canceled.
func (c Check[S]) Run(ctx context.Context) (S, error) {
	s, err := c.Start(ctx)
	if err != nil {
		return s, err
	}
	earlier := ""
	if state := c.State(s); state.Age >= freshAge && !c.Attach {
		earlier = state.ID
	}
	for seen := time.Now(); ; {
		var next S
		switch state := c.State(s); {
		case state.Error != "":
			return s, object.Errorf(state.ErrorKind, "the check on node %s has no result: %s", state.Node, state.Error)
		case state.Done && state.ID != earlier:
			return s, nil
		case state.Done:
			next, err = c.Start(ctx)
		default:
			if c.Progress != nil {
				c.Progress(s, state.ID == earlier)
			}
			next, err = c.awaitOrRestart(ctx, state.ID, seen.Add(min(state.Age, maxAbsence)))
		}
		if err != nil {
			return s, err
		}
		s, seen = next, time.Now()
	}
}

// awaitOrRestart returns the next status of a check. It starts another if the check is lost, or if its
// node is still away at the deadline.
func (c Check[S]) awaitOrRestart(ctx context.Context, id string, deadline time.Time) (S, error) {
	for {
		s, err := c.Await(ctx, id)
		away := object.IsKind(err, object.KindUnavailable) || object.IsKind(err, object.KindTimeout) || object.IsKind(err, object.KindOverload)
		switch {
		case away && time.Now().Before(deadline):
			if err := wait.Sleep(ctx, retryPause); err != nil {
				return s, err
			}
		case away, object.IsKind(err, object.KindNotFound):
			if err := wait.Sleep(ctx, restartPause); err != nil {
				return s, err
			}
			return c.Start(ctx)
		default:
			return s, err
		}
	}
}
