package coord

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ProposeControl is steward.Config.Propose.
func (co *Coordinator) ProposeControl(ctx context.Context, c *control.Command) (*control.Result, error) {
	data, err := c.Encode()
	if err != nil {
		return nil, err
	}
	r, err := co.Propose(ctx, object.Control, &namespace.Command{Control: data})
	switch {
	case err != nil:
		return nil, co.whyNot0(err)
	case r.Control == nil: // refused before it came to the control state
		return nil, r.Err()
	}
	return r.Control, nil
}

// whyNot0 is the error of an entry for the control group, or why its replica here has failed.
func (co *Coordinator) whyNot0(err error) error {
	if here := co.Partitions[object.Control].Local(); here != nil && here.Group.Failure() != nil {
		return co.ControlFailed(here.Group.Failure())
	}
	return err
}

// ControlState is steward.Config.State.
func (co *Coordinator) ControlState(ctx context.Context, linearizable bool) (*control.State, error) {
	if linearizable {
		return co.Control(ctx)
	}
	r := co.Partitions[object.Control].Local()
	if r == nil {
		return nil, object.Errorf(object.KindNotFound, "this node has no replica of the control group yet")
	}
	v, err := r.Machine.Local()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Control()
}

// Control is the control state, linearizable. Do not modify it.
func (co *Coordinator) Control(ctx context.Context) (state *control.State, err error) {
	err = co.InView(ctx, object.Control, func(v *namespace.View) error {
		state, err = v.Control()
		return err
	})
	return state, err
}

// Administer has the control group carry out a command of a person, through whoever leads
// it, once: under the client's token, or one of this call's own. An entry of unknown outcome
// is proposed again, and a late copy of it must not bring back what was taken back since.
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
		return object.WithOp(co.whyNot0(err), op, "", "")
	}
	co.Cluster.NotifyChanged()
	return nil
}
