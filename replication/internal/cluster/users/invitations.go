package users

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ChangeInvitation creates, accepts or revokes an invitation, at this node's trusted time.
func (svc *Service) ChangeInvitation(ctx context.Context, mut txn.Mutation, c control.ChangeInvitation) error {
	c.Now = svc.trustedTime()
	return svc.change(ctx, mut, "invitation", &control.Command{Invitation: &c})
}

// Invitations returns the invitations that have not expired.
func (svc *Service) Invitations(ctx context.Context) (all []control.Invitation, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		all, err = v.Invitations()
		return err
	})
	now := svc.trustedTime()
	return slices.DeleteFunc(all, func(inv control.Invitation) bool { return now >= inv.Expires }), err
}

// Invitation returns one of those, or control.ErrNoInvitation.
func (svc *Service) Invitation(ctx context.Context, id string) (inv *control.Invitation, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		inv, err = v.Invitation(id)
		return err
	})
	if err == nil && (inv == nil || svc.trustedTime() >= inv.Expires) {
		return nil, control.ErrNoInvitation()
	}
	return inv, err
}

// trustedTime returns the date by which credentials expire, in ns since 1970.
func (svc *Service) trustedTime() int64 { return svc.Cluster.Clock.Read().Best.UnixNano() }
