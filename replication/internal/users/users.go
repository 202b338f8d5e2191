// Package users caches the cluster's users, keys and grants on a node, and changes them.
package users

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	cache users
}

// New returns a service that has not read the users yet.
func New(d Deps) *Service { return &Service{Deps: d, cache: users{asking: make(chan struct{}, 1)}} }

const (
	// RefreshAfter is for how long the users are believed without asking the control group again.
	RefreshAfter = 5 * time.Second
	// MaxAge is for how long they are believed when it does not answer.
	MaxAge = time.Minute
	// RefreshTimeout bounds the wait for it while what is known is still good.
	RefreshTimeout = time.Second
)

// users are the cluster's users as this node knows them. They come with each entry of the
// control group that this node applies; asking it as well bounds how old they can be on a node
// that was cut off.
type users struct {
	known  atomic.Pointer[knownUsers]
	mu     sync.Mutex    // held while known changes
	asking chan struct{} // holds a token while the control group is asked
}

type knownUsers struct {
	*control.Users
	asked time.Time // they are no older than this
	tried time.Time // when the control group was asked last
}

// Users are the cluster's users, at most some seconds old, or a minute while the control group
// does not answer; then KindUnavailable. Do not modify them.
func (svc *Service) Users(ctx context.Context) (*control.Users, error) {
	k, now := svc.cache.known.Load(), time.Now()
	if k != nil && now.Sub(k.tried) < RefreshAfter && now.Sub(k.asked) < MaxAge {
		return k.Users, nil
	}
	return svc.askUsers(ctx, now.Add(-RefreshAfter))
}

// UsersNow are the cluster's users as they were at some time after the call began.
func (svc *Service) UsersNow(ctx context.Context) (*control.Users, error) {
	return svc.askUsers(ctx, time.Now())
}

// note keeps what is newer: the users (nil: none were read), when they were asked for, when that was tried.
func (s *users) note(u *control.Users, asked, tried time.Time) *control.Users {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.known.Load(); k != nil {
		if u == nil || u.Generation < k.Generation {
			u = k.Users
		}
		if k.asked.After(asked) {
			asked = k.asked
		}
		if k.tried.After(tried) {
			tried = k.tried
		}
	}
	s.known.Store(&knownUsers{u, asked, tried})
	return u
}

// askUsers asks the control group, unless somebody did so since a time. Those who wait share one answer.
func (svc *Service) askUsers(ctx context.Context, since time.Time) (*control.Users, error) {
	k := svc.cache.known.Load()
	good := k != nil && time.Since(k.asked) < MaxAge
	limit := svc.Coord.Timeout()
	if good {
		limit = RefreshTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	u, err := svc.readUsers(ctx, since)
	switch {
	case err == nil:
		return u, nil
	case good:
		return svc.cache.note(nil, time.Time{}, time.Now()), nil
	}
	return nil, object.WithOp(err, "users", "", "")
}

func (svc *Service) readUsers(ctx context.Context, since time.Time) (u *control.Users, err error) {
	select {
	case svc.cache.asking <- struct{}{}:
		defer func() { <-svc.cache.asking }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	known := uint64(0)
	if k := svc.cache.known.Load(); k != nil {
		if !k.asked.Before(since) {
			return k.Users, nil
		}
		known = k.Generation
	}
	now := time.Now()
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		u, err = v.Users(known)
		return err
	})
	if err != nil {
		return nil, err
	}
	return svc.cache.note(u, now, now), nil
}

// Refresh looks whether an entry that was applied here changed the users.
func (svc *Service) Refresh() {
	k := svc.cache.known.Load()
	r := svc.Coord.Partitions[object.Control].Local()
	if k == nil || r == nil {
		return // nobody has asked for them yet
	}
	v, err := r.Machine.Local()
	if err != nil {
		return // it is looked at again when the replica is whole
	}
	defer v.Close()
	u, err := v.Users(max(k.Generation, 1))
	if err != nil {
		svc.Background.LogFailure("the users", err)
	} else if u != nil {
		svc.cache.note(u, time.Time{}, time.Time{})
	}
}

// SetRoot gives root its access key. given: by a person, and then it replaces another; one that was
// made counts only where there is none. KindStale: the credentials were replaced by others before.
func (svc *Service) SetRoot(ctx context.Context, mut coord.Mutation, id, secret string, given bool) error {
	return svc.changeUsers(ctx, mut, "root credentials", &control.Command{SetRoot: &control.SetRoot{Key: svc.newKey(id, secret), Given: given}})
}

func (svc *Service) newKey(id, secret string) control.AccessKey {
	return control.AccessKey{ID: id, Secret: secret, Created: svc.Cluster.Now().UnixNano()}
}

// AddUser makes a user, who may make buckets and nothing else. KindExists: the name is taken.
func (svc *Service) AddUser(ctx context.Context, mut coord.Mutation, name string) error {
	return svc.changeUsers(ctx, mut, "add user", &control.Command{AddUser: &control.AddUser{Name: name}})
}

// RemoveUser ends a user with all keys and grants.
func (svc *Service) RemoveUser(ctx context.Context, mut coord.Mutation, name string) error {
	return svc.changeUsers(ctx, mut, "remove user", &control.Command{RemoveUser: &control.RemoveUser{Name: name}})
}

// AddKey gives a user an access key; instead, if not "", ends in the same step.
func (svc *Service) AddKey(ctx context.Context, mut coord.Mutation, user, id, secret, instead string) error {
	return svc.changeUsers(ctx, mut, "add key", &control.Command{AddKey: &control.AddKey{User: user, Key: svc.newKey(id, secret), Instead: instead}})
}

// RemoveKey ends an access key of a user.
func (svc *Service) RemoveKey(ctx context.Context, mut coord.Mutation, user, id string) error {
	return svc.changeUsers(ctx, mut, "remove key", &control.Command{RemoveKey: &control.RemoveKey{User: user, ID: id}})
}

// Grant gives a user a role in a bucket, named by its root directory; object.RootInode is all buckets
// and the cluster. control.RoleNone takes it back.
func (svc *Service) Grant(ctx context.Context, mut coord.Mutation, user string, bucket object.InodeID, role control.Role) error {
	return svc.changeUsers(ctx, mut, "grant", &control.Command{SetGrant: &control.SetGrant{User: user, Bucket: bucket, Role: role}})
}

// changeUsers returns when this node goes by the change, too.
func (svc *Service) changeUsers(ctx context.Context, mut coord.Mutation, op string, c *control.Command) error {
	if err := svc.Coord.Administer(ctx, mut, op, c); err != nil {
		return err
	}
	_, err := svc.UsersNow(ctx)
	return err
}
