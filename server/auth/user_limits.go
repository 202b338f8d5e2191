package auth

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// RatesOf returns the rates that each node allows a caller's user; 0 is no limit. Anonymous callers
// get the default. It reads only cached state, and does not allocate.
func (a *Authority) RatesOf(_ context.Context, who Identity) (requestsPerSecond, bytesPerSecond int64) {
	users := a.node.CachedUsers()
	if users == nil || who.User == control.RootUser || len(users.Limits) == 0 && who.Session == nil {
		return 0, 0
	}
	l := LimitsOf(users, who)
	return l.OrZero(control.LimitRequests), l.OrZero(control.LimitBytes)
}

// LimitsOf returns the limits of a caller's user.
func LimitsOf(users *control.Users, who Identity) control.EffectiveLimits {
	if who.Session != nil {
		return who.Session.resolution(users).limits
	}
	return users.LimitsOf(users.ByName[who.User], nil)
}

// Allowance returns the limits under which a caller creates a bucket.
func (a *Authority) Allowance(ctx context.Context, who Identity) (replication.Allowance, error) {
	if who.Root || who.User == "" { // only a node that requires no credentials lets the latter get here
		return replication.Allowance{}, nil
	}
	users, err := a.node.UsersNow(ctx)
	if err != nil {
		return replication.Allowance{}, err
	}
	l := LimitsOf(users, who)
	out := replication.Allowance{Quota: replication.Quota{Bytes: l.OrZero(control.LimitQuotaBytes),
		Inodes: l.OrZero(control.LimitQuotaFiles), SnapshotBytes: l.OrZero(control.LimitQuotaSnapshotBytes)}}
	if most := l[control.LimitBuckets]; most != control.Unlimited {
		out.Creator, out.Buckets = who.User, most
	}
	return out, nil
}

// AllowPolicy is AllowPublic if a policy has an Allow for everyone, and otherwise nil.
func (a *Authority) AllowPolicy(ctx context.Context, who Identity, owner string, raw []byte) error {
	if !policy.Kept(raw).AllowsEveryone() {
		return nil
	}
	return a.AllowPublic(ctx, who, owner)
}

// AllowPublic fails with KindPermission unless the limits of both the caller and a bucket's owner
// allow a public policy or ACL in it.
func (a *Authority) AllowPublic(ctx context.Context, who Identity, owner string) error {
	users, err := a.node.Users(ctx)
	if err == nil && checkPublic(users, who, owner) != nil { // it may have been allowed a moment ago
		if users, err = a.node.UsersNow(ctx); err == nil {
			err = checkPublic(users, who, owner)
		}
	}
	if err != nil || who.User != owner || who.Session == nil || slices.Equal(who.Session.Conditions, users.Limits[owner].Conditions) {
		return err
	}
	ctx = replication.WithToken(ctx, replication.Token{}) // the client's is for the change that follows
	return a.node.SetLimits(ctx, control.SetLimits{User: owner, Conditions: who.Session.Conditions})
}

func checkPublic(users *control.Users, who Identity, owner string) error {
	const advice = "name single users in the policy or ACL, or ask an administrator to allow it with 'bucketdb user limit'"
	switch {
	case (!who.Root || who.User == owner) && LimitsOf(users, who)[control.LimitPublic] == 0:
		return object.Errorf(object.KindPermission, "user %q may not make anything public: %s", who.User, advice)
	case who.User != owner && !users.MayBePublic(owner):
		return object.Errorf(object.KindPermission, "the buckets of this bucket's owner may not be public: %s", advice)
	}
	return nil
}
