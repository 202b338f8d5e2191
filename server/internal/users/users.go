// Package users serves users, their access keys, roles and limits, and identity providers.
package users

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	AddKey(ctx context.Context, user, id, secret, instead string) error
	AddUser(ctx context.Context, name string) error
	Bucket(ctx context.Context, name string) (replication.Bucket, error)
	ChangeSignIn(ctx context.Context, c control.SignIn) error
	ChangeUser(ctx context.Context, c control.ChangeUser) error
	DropKey(ctx context.Context, user, id string) error
	DropUser(ctx context.Context, name string) error
	Grant(ctx context.Context, user string, bucket object.InodeID, role control.Role) error
	GrantMirror(ctx context.Context, user string, bucket object.InodeID) error
	RememberRemovals(ctx context.Context, list []control.Removal) error
	RemoveKey(ctx context.Context, user, id string) error
	RemoveUser(ctx context.Context, name string) error
	ReviveKey(ctx context.Context, user, id, secret, instead string) error
	SetLimits(ctx context.Context, c control.SetLimits) error
	UsersNow(ctx context.Context) (*control.Users, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node   Node
	IO     *rest.IO
	Guard  *guard.Guard
	SignIn *signin.Service
	// CheckBucket returns why a bucket would refuse a change.
	CheckBucket func(ctx context.Context, bucket string, in api.BucketChange) error

	rotations rotationRates
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/users", rest.Counted, rest.Own, s.listUsers)
	handle("POST", "/users", rest.Counted, rest.Own, s.addUser)
	handle("PATCH", "/users/:user", rest.Counted, rest.Own, rest.With(userParam, s.changeUser))
	handle("DELETE", "/users/:user", rest.Counted, rest.Own, rest.With(userParam, s.removeUser))
	handle("POST", "/users/:user/keys", rest.Counted, rest.Own, rest.With(userParam, s.addKey))
	handle("DELETE", "/users/:user/keys/:key", rest.Counted, rest.Own, rest.With(userParam, s.removeKey))
	handle("PUT", "/users/:user/grants", rest.Counted, rest.Own, rest.With(userParam, s.grant))
	handle("GET", "/keys", rest.Counted, rest.AnyUser, s.listOwnKeys)
	handle("POST", "/keys/:key/rotation", rest.Counted, rest.AnyUser, s.rotateOwnKey)
	handle("GET", "/limits", rest.Counted, rest.AnyUser, s.listLimits)
	handle("PATCH", "/limits", rest.Counted, rest.Own, s.setLimits)
	handle("POST", "/cluster/configuration/removals", rest.Counted, rest.Own, s.rememberRemovals)
	handle("POST", "/cluster/configuration/check", rest.Counted, rest.Own, s.checkConfiguration)
	s.registerProviders(handle)
}

// listUsers is GET /users. Grants of buckets that are gone are not shown.
func (s *Service) listUsers(c *gin.Context) error {
	users, err := s.Node.UsersNow(c.Request.Context())
	if err != nil {
		return err
	}
	names, err := s.SignIn.BucketNames(c.Request.Context())
	if err != nil {
		return object.WithOp(err, "users", "", "")
	}
	out := api.Users{Users: []api.User{}}
	for _, u := range users.ByName {
		shown := userOf(u, names)
		shown.Limits = effectiveLimits(users.LimitsOf(u, nil), users.MayRotateKeys(u))
		out.Users = append(out.Users, shown)
	}
	slices.SortFunc(out.Users, func(a, b api.User) int { return strings.Compare(a.Name, b.Name) })
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

func userOf(u *control.User, buckets map[object.InodeID]string) api.User {
	out := api.User{Name: u.Name, Keys: make([]api.AccessKey, len(u.Keys)), Grants: []api.Grant{}, Disabled: u.Disabled}
	for i, k := range u.Keys {
		out.Keys[i] = api.AccessKey{ID: k.ID, Created: time.Unix(0, k.Created).UTC()}
	}
	for _, g := range u.Grants {
		if name, there := buckets[g.Bucket]; there {
			out.Grants = append(out.Grants, api.Grant{Bucket: api.Name(name), Role: g.RoleName()})
		}
	}
	return out
}

// addUser is POST /users.
func (s *Service) addUser(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.NewUser](c, s.IO)
	if err == nil {
		err = s.Node.AddUser(ctx, in.Name)
	}
	return s.IO.NoContent(c, err)
}

// removeUser is DELETE /users/:user.
func (s *Service) removeUser(c *gin.Context, name string) error {
	ctx, err := rest.Unconditional(c)
	if err == nil && forgets(c) {
		err = s.Node.DropUser(ctx, name)
	} else if err == nil {
		err = s.Node.RemoveUser(ctx, name)
	}
	return s.IO.NoContent(c, err)
}

// forgets reports whether a removal is not to be remembered.
func forgets(c *gin.Context) bool { return c.Request.URL.Query().Has("forget") }

// changeUser is PATCH /users/:user.
func (s *Service) changeUser(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.UserChange](c, s.IO)
	switch {
	case err != nil:
	case in == api.UserChange{}:
		err = object.Errorf(object.KindInvalid, "nothing to change: give name, disabled or travels")
	case in.Disabled != nil && !*in.Disabled:
		err = rest.Caller(c).CheckPermanent("enable a user's access keys")
	}
	if err != nil {
		return err
	}
	detail, _ := json.Marshal(in) // it has only a string and booleans
	s.IO.AuditDetail(c, "change", string(detail))
	return s.IO.NoContent(c, s.Node.ChangeUser(ctx, control.ChangeUser{Name: name, NewName: in.Name, Disabled: in.Disabled, Renew: in.Travels}))
}

// rememberRemovals is POST /cluster/configuration/removals.
func (s *Service) rememberRemovals(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.Removals](c, s.IO)
	if err != nil {
		return err
	}
	if len(in.Removals) > api.MaxRemovals {
		return object.Errorf(object.KindInvalid, "a request takes up to %d removals", api.MaxRemovals)
	}
	var list []control.Removal
	for _, r := range in.Removals {
		list = append(list, control.Removal{Key: r.Key, ID: r.ID, User: r.User, WithUser: r.WithUser})
	}
	return s.IO.NoContent(c, s.Node.RememberRemovals(ctx, list))
}

// addKey is POST /users/:user/keys.
func (s *Service) addKey(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.NewKey](c, s.IO)
	err = cmp.Or(rest.Caller(c).CheckPermanent("create an access key"), err)
	if err == nil && in.Revive {
		s.IO.AuditDetail(c, "revives", in.AccessKey)
		err = s.Node.ReviveKey(ctx, name, in.AccessKey, in.SecretKey, in.Instead)
	} else if err == nil {
		err = s.Node.AddKey(ctx, name, in.AccessKey, in.SecretKey, in.Instead)
	}
	return s.IO.NoContent(c, err)
}

// removeKey is DELETE /users/:user/keys/:key.
func (s *Service) removeKey(c *gin.Context, name string) error {
	id, err := httpx.DecodeName("access key", c.Param("key"))
	if err != nil {
		return err
	}
	ctx, err := rest.Unconditional(c)
	if err == nil && forgets(c) {
		err = s.Node.DropKey(ctx, name, id)
	} else if err == nil {
		err = s.Node.RemoveKey(ctx, name, id)
	}
	return s.IO.NoContent(c, err)
}

// grant is PUT /users/:user/grants.
func (s *Service) grant(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.Grant](c, s.IO)
	if err != nil {
		return err
	}
	mirrors := in.Role == control.MirrorRole
	if mirrors {
		in.Role = control.RoleRead.String()
	}
	g, err := s.grantOf(ctx, in)
	if err != nil {
		return err
	}
	if mirrors {
		return s.IO.NoContent(c, s.Node.GrantMirror(ctx, name, g.Bucket))
	}
	return s.IO.NoContent(c, s.Node.Grant(ctx, name, g.Bucket, g.Role))
}

// grantOf resolves the names in a grant.
func (s *Service) grantOf(ctx context.Context, in api.Grant) (control.Grant, error) {
	role, err := control.ParseRole(in.Role)
	if err != nil || in.Bucket == api.AllBuckets {
		return control.Grant{Bucket: object.RootInode, Role: role}, err
	}
	b, err := s.Node.Bucket(ctx, string(in.Bucket))
	return control.Grant{Bucket: b.Root, Role: role}, err
}

func userParam(c *gin.Context) (string, error) {
	return httpx.DecodeName("user's name", c.Param("user"))
}
