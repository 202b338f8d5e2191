// Package login serves the dashboard, its login, and the routes that sign in through a provider.
package login

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/dashboard"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	TicketSecret(ctx context.Context) ([]byte, error)
	UsersNow(ctx context.Context) (*control.Users, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node      Node
	IO        *rest.IO
	Authority *auth.Authority
	SignIn    *signin.Service
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/login", rest.Counted, rest.Public, s.whoAmI)
	handle("POST", "/login", rest.Counted, rest.Public, s.login)
	handle("DELETE", "/login", rest.Counted, rest.Public, s.logout)
	s.registerSignIn(handle)
	handle("GET", "/", rest.Exempt, rest.Public, s.dashboard)
	handle("GET", "/dashboard/*file", rest.Exempt, rest.Public, s.dashboard)
}

// maxLogin bounds the body of a login, which is unauthenticated.
const maxLogin = 4 << 10

// dashboard is GET / and GET /dashboard/*file. It is served while the node starts.
func (s *Service) dashboard(c *gin.Context) error {
	name := cmp.Or(strings.TrimPrefix(c.Param("file"), "/"), dashboard.Index)
	if name == dashboard.Index && c.Param("file") != "" { // the page finds its files, and a proxy's prefix, by its own address
		c.Writer.Header()["Location"] = []string{"../"}
		rest.Begin(c, http.StatusFound, 0)
		return nil
	}
	if !dashboard.Serve(c.Writer, c.Request, name) {
		return object.Errorf(object.KindNotFound, "the dashboard has no file %q; its start page is /", name)
	}
	return nil
}

// whoAmI is GET /login. It is not an error that nobody is logged in.
func (s *Service) whoAmI(c *gin.Context) error {
	if rest.IsTrusted(c) {
		return s.IO.WriteJSON(c, http.StatusOK, api.Login{Role: auth.Own.String()})
	}
	who, err := s.Authority.Authenticate(c.Request)
	if object.IsKind(err, object.KindUnauthenticated) {
		if !auth.IsAnonymous(c.Request) {
			rest.SetRefused(c, err)
		}
		return s.IO.WriteJSON(c, http.StatusOK, api.Login{Required: true})
	}
	if err != nil {
		return err
	}
	return s.loggedIn(c, who)
}

// login is POST /login.
func (s *Service) login(c *gin.Context) error {
	if rest.IsTrusted(c) {
		return object.Errorf(object.KindInvalid, "this node does not require credentials from you, so there is no login")
	}
	in, err := rest.ReadUnauthenticated[api.NewLogin](c, s.IO, maxLogin)
	if err != nil {
		return err
	}
	who, cookie, err := s.Authority.Login(c.Request, api.Credentials(in))
	if err != nil {
		rest.SetCaller(c, auth.Identity{AccessKey: in.AccessKey}) // the key that was tried, for the audit log
		return err
	}
	rest.SetCaller(c, who)
	http.SetCookie(c.Writer, cookie)
	return s.loggedIn(c, who)
}

func (s *Service) loggedIn(c *gin.Context, who auth.Identity) error {
	role, err := s.Authority.Role(c.Request.Context(), who)
	if err != nil {
		return err
	}
	out := api.Login{Required: true, User: who.User, Role: role}
	if who.Session != nil {
		out.Person, out.Expires = who.Session.Person, who.Session.End()
	}
	if role == "" || role == auth.Read.String() {
		secret, err := s.Node.TicketSecret(c.Request.Context())
		if err != nil {
			return err
		}
		out.Labels = secret != nil
	}
	c.Writer.Header()["Cache-Control"] = []string{"no-store"}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// logout is DELETE /login.
func (s *Service) logout(c *gin.Context) error {
	if !rest.IsTrusted(c) {
		if who, err := s.Authority.Authenticate(c.Request); err == nil {
			rest.SetCaller(c, who)
		}
		http.SetCookie(c.Writer, s.Authority.Logout(c.Request))
	}
	return s.IO.NoContent(c, nil)
}
