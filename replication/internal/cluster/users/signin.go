package users

import (
	"context"
	"crypto/rand"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ChangeSignIn commits a change of providers or sessions. The first one also gives the cluster its
// secret for temporary credentials, and one that revokes all sessions gives it another.
func (svc *Service) ChangeSignIn(ctx context.Context, mut txn.Mutation, c control.SignIn) error {
	const op = "sign-in settings"
	if c.Settings != nil {
		if err := c.Settings.Validate(); err != nil {
			return object.WithOp(err, op, "", "")
		}
	}
	if c.Rule != nil {
		c.Rule = new(*c.Rule)
		isGuest := func(users *control.Users) bool {
			return users.Providers[c.Provider] != nil && users.Providers[c.Provider].Guest
		}
		if err := svc.markAtStandby(ctx, &c.Rule.Grant, isGuest); err != nil {
			return object.WithOp(err, op, "", "")
		}
	}
	c.Secret, c.Now = make([]byte, control.SessionSecretSize), svc.trustedTime()
	rand.Read(c.Secret) // never fails
	return svc.change(ctx, mut, op, &control.Command{SignIn: &c})
}
