package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
)

// ChangeInvitation creates, accepts or revokes the invitation of a node or a client. The caller must
// authorize that.
func (n *Node) ChangeInvitation(ctx context.Context, c control.ChangeInvitation) error {
	return n.users.ChangeInvitation(ctx, mutationOf(ctx), c)
}

// Invitations returns the invitations that have not expired.
func (n *Node) Invitations(ctx context.Context) ([]control.Invitation, error) {
	return n.users.Invitations(ctx)
}

// Invitation returns one of those, or fails with KindPermission.
func (n *Node) Invitation(ctx context.Context, id string) (*control.Invitation, error) {
	return n.users.Invitation(ctx, id)
}
