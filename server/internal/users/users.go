// Package users serves users, their access keys, roles and limits, and identity providers.
package users

import (
	"cmp"
	"context"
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
	Grant(ctx context.Context, user string, bucket object.InodeID, role control.Role) error
	GrantMirror(ctx context.Context, user string, bucket object.InodeID) error
	RemoveKey(ctx context.Context, user, id string) error
	RemoveUser(ctx context.Context, name string) error
	SetLimits(ctx context.Context, c control.SetLimits) error
	UsersNow(ctx context.Context) (*control.Users, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node   Node
	IO     *rest.IO
	Guard  *guard.Guard
	SignIn *signin.Service
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/users", rest.Counted, rest.Own, s.listUsers)
	handle("POST", "/users", rest.Counted, rest.Own, s.addUser)
	handle("DELETE", "/users/:user", rest.Counted, rest.Own, rest.With(userParam, s.removeUser))
	handle("POST", "/users/:user/keys", rest.Counted, rest.Own, rest.With(userParam, s.addKey))
	handle("DELETE", "/users/:user/keys/:key", rest.Counted, rest.Own, rest.With(userParam, s.removeKey))
	handle("PUT", "/users/:user/grants", rest.Counted, rest.Own, rest.With(userParam, s.grant))
	handle("GET", "/limits", rest.Counted, rest.AnyUser, s.listLimits)
	handle("PATCH", "/limits", rest.Counted, rest.Own, s.setLimits)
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
		shown.Limits = effectiveLimits(users.LimitsOf(u, nil))
		out.Users = append(out.Users, shown)
	}
	slices.SortFunc(out.Users, func(a, b api.User) int { return strings.Compare(a.Name, b.Name) })
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

func userOf(u *control.User, buckets map[object.InodeID]string) api.User {
	out := api.User{Name: u.Name, Keys: make([]api.AccessKey, len(u.Keys)), Grants: []api.Grant{}}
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
	if err == nil {
		err = s.Node.RemoveUser(ctx, name)
	}
	return s.IO.NoContent(c, err)
}

// addKey is POST /users/:user/keys.
func (s *Service) addKey(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.NewKey](c, s.IO)
	if err = cmp.Or(rest.Caller(c).CheckPermanent("create an access key"), err); err == nil {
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
	if err == nil {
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
