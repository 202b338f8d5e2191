package auth

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// AllowMirror returns nil if somebody has the mirror role in a bucket, or owns it.
func (a *Authority) AllowMirror(ctx context.Context, who Identity, bucket string) error {
	if who.limits() != nil {
		return a.Allow(ctx, who, Own, bucket) // which says why no session policy allows it
	}
	refusal := error(object.Errorf(object.KindPermission, "user %q may not mirror into bucket %s: it requires the mirror role", who.User, bucket))
	for _, now := range []bool{false, true} { // what is cached may lack a new grant
		s, err := a.standing(ctx, who, bucket, now)
		if err != nil || s.role == control.RoleOwner {
			return err
		}
		users, err := a.node.Users(ctx)
		if err != nil {
			return err
		}
		u, err := userOf(users, who)
		if err != nil {
			return err
		}
		if u != nil && s.bucket != nil && s.role >= control.RoleRead && u.MayMirror(s.bucket.Root) {
			return nil
		}
		refusal = s.confirm(refusal)
	}
	return refusal
}
