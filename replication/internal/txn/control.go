package txn

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Control reads the control state linearizably. Callers must not modify it.
func (co *Coordinator) Control(ctx context.Context) (state *control.State, err error) {
	err = co.InView(ctx, object.Control, func(v *namespace.View) error {
		state, err = v.Control()
		return err
	})
	return state, err
}

// AwaitAdoption returns once this node has adopted the control state that is current now, or a later one.
// A setting's own value may never show, because another client can overwrite it at once.
func (co *Coordinator) AwaitAdoption(ctx context.Context) error {
	current, err := co.Control(ctx)
	if err != nil {
		return err
	}
	return co.Cluster.AwaitState(ctx, func(s *control.State) bool { return s.Epoch >= current.Epoch })
}

// ControlState reads the control state, linearizably or from the local replica. It implements
// steward.Config.State.
func (co *Coordinator) ControlState(ctx context.Context, linearizable bool) (*control.State, error) {
	if linearizable {
		return co.Control(ctx)
	}
	adopted := co.Cluster.State()
	state, err := co.localControl()
	if err == nil && adopted != nil && state.Epoch < adopted.Epoch {
		return nil, object.Errorf(object.KindNotFound, "this node's replica of the control group is catching up")
	}
	return state, err
}

func (co *Coordinator) localControl() (*control.State, error) {
	r := co.Partitions()[object.Control].Local()
	if r == nil || r.Machine.Damage() != nil && !r.Group.IsLeader() {
		return nil, object.Errorf(object.KindNotFound, "this node has no replica of the control group yet")
	}
	applied := r.Machine.Applied() // before the view, which has at least that
	v, err := r.Machine.Local()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	if last := co.loaded.Load(); last != nil && last.replica == r.ID && last.applied == applied {
		return last.state, nil
	}
	state, err := v.Control()
	if err == nil {
		co.loaded.Store(&loadedState{r.ID, applied, state})
	}
	return state, err
}

// loadedState is the control state that was last read from the local replica. An idle node reads it
// every second or two.
type loadedState struct {
	replica control.ReplicaID
	applied uint64
	state   *control.State
}

// Administer commits an administrative command in the control group, under the client's token or
// else a new one. An indeterminate entry is proposed again, and the token keeps a late duplicate
// from undoing a newer command. op names the operation in errors.
func (co *Coordinator) Administer(ctx context.Context, mut Mutation, op string, c *control.Command) error {
	data, err := c.Encode()
	if err != nil {
		return object.WithOp(err, op, "", "")
	}
	if mut.Token.Session.IsZero() {
		mut.Token = NewSessionToken()
	}
	_, err = co.Idempotent(ctx, mut, func(mut Mutation) (*namespace.Result, error) {
		return co.Commit(ctx, mut, object.Control, &namespace.Command{Control: data})
	})
	if err != nil {
		return object.WithOp(co.explainControlError(err), op, "", "")
	}
	co.Cluster.NotifyChanged()
	return nil
}

// ProposeControl proposes a command to the control group. It implements steward.Config.Propose.
func (co *Coordinator) ProposeControl(ctx context.Context, c *control.Command) (*control.Result, error) {
	data, err := c.Encode()
	if err != nil {
		return nil, err
	}
	r, err := co.Propose(ctx, object.Control, &namespace.Command{Control: data})
	switch {
	case err != nil:
		return nil, co.explainControlError(err)
	case r.Control == nil: // refused before it reached the control state
		return nil, r.Err()
	}
	return r.Control, nil
}

// explainControlError returns the failure of the local control replica if there is one, else err.
func (co *Coordinator) explainControlError(err error) error {
	if local := co.Partitions()[object.Control].Local(); local != nil && local.Group.Failure() != nil {
		return co.ControlFailed(local.Group.Failure())
	}
	return err
}
