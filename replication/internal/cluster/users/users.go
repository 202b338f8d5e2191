// Package users caches the cluster's users, keys and grants on a node, and changes them.
package users

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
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
	return svc.change(ctx, mut, "add user", &control.Command{AddUser: &control.AddUser{Name: name, Dated: svc.Cluster.Uses(formats.Sites)}})
}

// RemoveUser deletes a user with all its keys and grants.
func (svc *Service) RemoveUser(ctx context.Context, mut txn.Mutation, name string) error {
	return svc.change(ctx, mut, "remove user", &control.Command{RemoveUser: &control.RemoveUser{Name: name}})
}

// AddKey gives a user an access key, and atomically revokes the key replaces unless that is "".
func (svc *Service) AddKey(ctx context.Context, mut txn.Mutation, user, id, secret, replaces string) error {
	return svc.change(ctx, mut, "add key", &control.Command{AddKey: &control.AddKey{User: user, Key: svc.newKey(id, secret),
		Instead: replaces}})
}

// RemoveKey revokes a user's access key.
func (svc *Service) RemoveKey(ctx context.Context, mut txn.Mutation, user, id string) error {
	return svc.change(ctx, mut, "remove key", &control.Command{RemoveKey: &control.RemoveKey{User: user, ID: id}})
}

// Grant gives a user a role in the bucket with the given root directory. object.RootInode stands
// for all buckets and the cluster, and control.RoleNone revokes the grant.
func (svc *Service) Grant(ctx context.Context, mut txn.Mutation, user string, bucket object.InodeID, role control.Role) error {
	return svc.change(ctx, mut, "grant", &control.Command{SetGrant: &control.SetGrant{User: user, Bucket: bucket, Role: role}})
}

// GrantMirror gives a user the mirror role, in place of any other.
func (svc *Service) GrantMirror(ctx context.Context, mut txn.Mutation, user string, bucket object.InodeID) error {
	if err := svc.Coord.Require(ctx, formats.Mirrors); err != nil {
		return err
	}
	return svc.change(ctx, mut, "grant", &control.Command{SetGrant: &control.SetGrant{User: user, Bucket: bucket, Role: control.RoleRead, Mirror: true}})
}

// change commits a command, then refreshes this node's cache.
func (svc *Service) change(ctx context.Context, mut txn.Mutation, op string, c *control.Command) error {
	if err := svc.Coord.Administer(ctx, mut, op, c); err != nil {
		return err
	}
	_, err := svc.UsersNow(ctx)
	return err
}
