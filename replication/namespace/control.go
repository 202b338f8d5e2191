package namespace

import (
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Partition 0 also keeps the control state. What is in it is package control's;
// its records have key letters of their own.

// control applies a command of package control.
func (s *state) control(data []byte) *Result {
	if s.part != object.Control {
		return failf(object.KindInvalid, "partition %d has no control state", s.part)
	}
	c, err := control.DecodeCommand(data)
	if err != nil {
		return failf(object.KindOf(err), "%s", err)
	}
	if s.err != nil {
		return &Result{} // given up anyway
	}
	r, err := control.Apply(s.txn, c)
	if err != nil {
		s.fail(err)
		return &Result{}
	}
	s.controlled = s.controlled || !r.Failed
	return &Result{Failed: r.Failed, Kind: r.Kind, Message: r.Message, Control: r}
}

// admitBucket applies PutDentry.Admit, if there is one. No later step may refuse the name.
func (s *state) admitBucket(c *PutDentry) *Result {
	if c.Admit == nil {
		return nil
	}
	admit := *c.Admit
	admit.Bucket = c.Inode
	data, err := (&control.Command{AdmitBucket: &admit}).Encode()
	s.fail(err)
	if r := s.control(data); r.Failed {
		r.Again = r.Kind == object.KindConflict
		return r
	}
	return nil
}

// Creations is control.Creations, of a view of partition 0.
func (v *View) Creations(user string) (uint64, error) { return control.Creations(v.snap, user) }

// Control is the control state; KindNotFound where no cluster was ever
// bootstrapped. Of a view of partition 0. Do not modify it: others have parts of it.
func (v *View) Control() (*control.State, error) { return control.Load(v.snap, v.layouts) }

// Users are the users of the cluster, unless they are those of a generation that is known
// already: then nil. Of a view of partition 0.
func (v *View) Users(known uint64) (*control.Users, error) {
	if known != 0 {
		if g, err := control.UsersGeneration(v.snap); err != nil || g <= known {
			return nil, err
		}
	}
	users, err := control.LoadUsers(v.snap)
	if err != nil {
		return nil, err
	}
	return users, v.markGuests(users)
}

// Removals is control.LoadRemovals, of a view of partition 0.
func (v *View) Removals() ([]control.Removal, error) { return control.LoadRemovals(v.snap) }

// Invitations is control.LoadInvitations, of a view of partition 0.
func (v *View) Invitations() ([]control.Invitation, error) { return control.LoadInvitations(v.snap) }

// Invitation is control.LoadInvitation, of a view of partition 0.
func (v *View) Invitation(id string) (*control.Invitation, error) {
	return control.LoadInvitation(v.snap, id)
}
