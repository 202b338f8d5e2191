// Package users caches the cluster's users, keys and grants on a node, and changes them.
package users

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
}

// Service reads and changes users. It is safe for concurrent use.
type Service struct {
	Deps
	cache cache
}

// New returns a service that has not read the users yet.
func New(d Deps) *Service { return &Service{Deps: d, cache: cache{reading: make(chan struct{}, 1)}} }

// SetRoot sets root's access key. A key that the operator supplied (given) replaces the current
// one; a generated key applies only if there is none. KindStale means that these credentials were
// replaced earlier.
func (svc *Service) SetRoot(ctx context.Context, mut txn.Mutation, id, secret string, given bool) error {
	return svc.change(ctx, mut, "root credentials",
		&control.Command{SetRoot: &control.SetRoot{Key: svc.newKey(id, secret), Given: given}})
}

func (svc *Service) newKey(id, secret string) control.AccessKey {
	return control.AccessKey{ID: id, Secret: secret, Created: svc.Cluster.Now().UnixNano()}
}

// AddUser creates a user who may only create buckets. KindExists means that the name is taken.
func (svc *Service) AddUser(ctx context.Context, mut txn.Mutation, name string) error {
	return svc.change(ctx, mut, "add user", &control.Command{AddUser: &control.AddUser{Name: name, Dated: true}})
}

// RemoveUser deletes a user with all its keys and grants. Unless forget is set, the cluster remembers that.
func (svc *Service) RemoveUser(ctx context.Context, mut txn.Mutation, name string, forget bool) error {
	return svc.change(ctx, mut, "remove user", &control.Command{RemoveUser: &control.RemoveUser{Name: name, Remember: !forget}})
}

// AddKey gives a user an access key, and atomically revokes the key replaces unless that is "". It
// refuses a key that was removed, unless revive is set.
func (svc *Service) AddKey(ctx context.Context, mut txn.Mutation, user, id, secret, replaces string, revive bool) error {
	return svc.change(ctx, mut, "add key", &control.Command{AddKey: &control.AddKey{User: user, Key: svc.newKey(id, secret),
		Instead: replaces, Remember: replaces != "", Revive: revive}})
}

// RemoveKey revokes a user's access key. forget is as in RemoveUser.
func (svc *Service) RemoveKey(ctx context.Context, mut txn.Mutation, user, id string, forget bool) error {
	return svc.change(ctx, mut, "remove key", &control.Command{RemoveKey: &control.RemoveKey{User: user, ID: id, Remember: !forget}})
}

// ChangeUser renames, disables or enables a user.
func (svc *Service) ChangeUser(ctx context.Context, mut txn.Mutation, c control.ChangeUser) error {
	return svc.change(ctx, mut, "change user", &control.Command{ChangeUser: &c})
}

// Remember adds another cluster's removals to this one's.
func (svc *Service) Remember(ctx context.Context, mut txn.Mutation, list []control.Removal) error {
	if len(list) == 0 {
		return nil
	}
	return svc.Coord.Administer(ctx, mut, "remember removals", &control.Command{Remember: &control.Remember{Removals: list}})
}

// Grant gives a user a role in the bucket with the given root directory. object.RootInode stands
// for all buckets and the cluster, and control.RoleNone revokes the grant.
func (svc *Service) Grant(ctx context.Context, mut txn.Mutation, user string, bucket object.InodeID, role control.Role) error {
	return svc.grant(ctx, mut, user, control.Grant{Bucket: bucket, Role: role})
}

// GrantMirror gives a user the mirror role, in place of any other.
func (svc *Service) GrantMirror(ctx context.Context, mut txn.Mutation, user string, bucket object.InodeID) error {
	return svc.grant(ctx, mut, user, control.Grant{Bucket: bucket, Role: control.RoleRead, Mirror: true})
}

func (svc *Service) grant(ctx context.Context, mut txn.Mutation, user string, g control.Grant) error {
	if err := svc.markAtStandby(ctx, &g, func(users *control.Users) bool { return users.ByName[user] != nil && users.ByName[user].Guest }); err != nil {
		return err
	}
	return svc.change(ctx, mut, "grant", &control.Command{SetGrant: &control.SetGrant{User: user, Bucket: g.Bucket, Role: g.Role, Mirror: g.Mirror, Standby: g.Standby}})
}

// markAtStandby makes a grant to a guest count during the present standby.
func (svc *Service) markAtStandby(ctx context.Context, g *control.Grant, isGuest func(*control.Users) bool) error {
	if g.Role == control.RoleNone || g.Bucket != object.RootInode && !svc.Cluster.State().IsReadOnly(g.Bucket) {
		return nil
	}
	standby, err := svc.Granting(ctx)
	if err != nil || standby == 0 {
		return err
	}
	users, err := svc.UsersNow(ctx)
	if err != nil || !isGuest(users) {
		return err
	}
	g.Standby = standby
	return nil
}

// Granting returns control.Users.Standby, or 0 once a promotion has begun: what that gives is the other
// site's, and must not count as granted here.
func (svc *Service) Granting(ctx context.Context) (standby uint64, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		site, err := v.Site()
		if !site.IsPromoted() {
			standby = site.Standby()
		}
		return err
	})
	return standby, err
}

// change commits a command, then refreshes this node's cache.
func (svc *Service) change(ctx context.Context, mut txn.Mutation, op string, c *control.Command) error {
	if err := svc.Coord.Administer(ctx, mut, op, c); err != nil {
		return err
	}
	_, err := svc.UsersNow(ctx)
	return err
}
