package server

import (
	"cmp"
	"io"
	"net/http"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/dashboard"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// loginAPI serves the dashboard and its login.
type loginAPI struct{ *Server }

// maxLogin bounds the body of a login, which a stranger sends.
const maxLogin = 4 << 10

// dashboard is GET / and GET /dashboard/*file. It is there while the node starts, and tells of that.
func (s loginAPI) dashboard(c *gin.Context) error {
	name := cmp.Or(strings.TrimPrefix(c.Param("file"), "/"), dashboard.Index)
	if !dashboard.Serve(c.Writer, c.Request, name) {
		return object.Errorf(object.KindNotFound, "the dashboard has no file %q; its start page is /", name)
	}
	return nil
}

// whoAmI is GET /login. That nobody is logged in is an answer, and no error.
func (s loginAPI) whoAmI(c *gin.Context) error {
	if !s.opts.RequireAuth {
		return s.writeJSON(c, http.StatusOK, api.Login{Role: auth.Own.String()})
	}
	who, err := s.authority.Authenticate(c.Request)
	if object.IsKind(err, object.KindUnauthenticated) {
		if !auth.IsAnonymous(c.Request) {
			c.Set(refusedKey, err)
		}
		return s.writeJSON(c, http.StatusOK, api.Login{Required: true})
	}
	if err != nil {
		return err
	}
	return s.loggedIn(c, who)
}

// login is POST /login.
func (s loginAPI) login(c *gin.Context) error {
	if !s.opts.RequireAuth {
		return object.Errorf(object.KindInvalid, "this node does not require credentials, so there is no login")
	}
	known, err := s.strangersBody(c, maxLogin)
	if err != nil {
		return err
	}
	defer known()
	raw, err := io.ReadAll(c.Request.Body)
	if err != nil {
		return err
	}
	var in api.NewLogin
	if err := decodeJSON("body", raw, &in); err != nil {
		return err
	}
	who, cookie, err := s.authority.Login(c.Request, api.Credentials(in))
	if err != nil {
		c.Set(identityKey, auth.Identity{AccessKey: in.AccessKey}) // that was tried, for the audit log
		return err
	}
	c.Set(identityKey, who)
	http.SetCookie(c.Writer, cookie)
	return s.loggedIn(c, who)
}

func (s loginAPI) loggedIn(c *gin.Context, who auth.Identity) error {
	role, err := s.authority.Role(c.Request.Context(), who)
	if err != nil {
		return err
	}
	out := api.Login{Required: true, User: who.User, Role: role}
	if role == "" || role == auth.Read.String() {
		secret, err := s.labelStore.TicketSecret(c.Request.Context())
		if err != nil {
			return err
		}
		out.Labels = secret != nil
	}
	c.Writer.Header()["Cache-Control"] = []string{"no-store"}
	return s.writeJSON(c, http.StatusOK, out)
}

// logout is DELETE /login.
func (s loginAPI) logout(c *gin.Context) error {
	if s.opts.RequireAuth {
		if who, err := s.authority.Authenticate(c.Request); err == nil {
			c.Set(identityKey, who)
		}
		http.SetCookie(c.Writer, s.authority.Logout(c.Request))
	}
	return s.noContent(c)
}
