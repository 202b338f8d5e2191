package login

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (s *Service) registerSignIn(handle rest.Router) {
	handle("GET", "/login/providers", rest.Counted, rest.Public, s.providers)
	handle("POST", "/login/browser", rest.Counted, rest.Public, signingIn(s, s.beginBrowser))
	handle("POST", "/login/browser/finish", rest.Counted, rest.Public, signingIn(s, s.finishBrowser))
	handle("POST", "/login/device", rest.Counted, rest.Public, signingIn(s, s.beginDevice))
	handle("POST", "/login/session", rest.Counted, rest.Public, signingIn(s, s.newSession))
}

// signingIn returns a handler that passes h the body of an unauthenticated request, and logs refusals.
func signingIn[T any](s *Service, h func(*gin.Context, T) error) rest.Handler {
	return func(c *gin.Context) error {
		c.Writer.Header()["Cache-Control"] = []string{"no-store"}
		in, err := rest.ReadUnauthenticated[T](c, s.IO, signin.MaxBody)
		if err == nil {
			err = h(c, in)
		}
		return s.SignIn.LogRefusal(c, err)
	}
}

// providers is GET /login/providers. It contacts none of them.
func (s *Service) providers(c *gin.Context) error {
	users, err := s.Node.UsersNow(c.Request.Context())
	if err != nil {
		return err
	}
	out := api.LoginProviders{Providers: []api.LoginProvider{}}
	for _, name := range slices.Sorted(maps.Keys(users.Providers)) {
		if p := users.Providers[name].Settings; p.ClientID != "" {
			out.Providers = append(out.Providers, api.LoginProvider{Name: name, Dashboard: len(p.DashboardURLs) > 0})
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// beginBrowser is POST /login/browser. The page itself goes to the provider, so no route redirects.
func (s *Service) beginBrowser(c *gin.Context, in api.NewBrowserLogin) error {
	address, state, err := s.SignIn.BeginBrowser(c, in.Provider, in.Page)
	if err != nil {
		return err
	}
	http.SetCookie(c.Writer, s.Authority.SignInCookie(c.Request, state, signin.BrowserTime))
	return s.IO.WriteJSON(c, http.StatusOK, api.BrowserLogin{URL: address})
}

// finishBrowser is POST /login/browser/finish.
func (s *Service) finishBrowser(c *gin.Context, in api.BrowserReturn) error {
	spent := s.Authority.SignInCookie(c.Request, "", -1)
	state, err := c.Request.Cookie(spent.Name)
	if err != nil {
		return object.Errorf(object.KindUnauthenticated, "this browser has not begun a sign-in in the last %v", signin.BrowserTime)
	}
	http.SetCookie(c.Writer, spent)
	response, err := url.ParseQuery(strings.TrimPrefix(in.Query, "?"))
	if err != nil {
		return object.Errorf(object.KindInvalid, "the provider's response is not a query")
	}
	k, err := s.SignIn.FinishBrowser(c, state.Value, response)
	if err != nil {
		return err
	}
	http.SetCookie(c.Writer, s.Authority.CookieOf(c.Request, k))
	return s.loggedIn(c, k.Identity())
}

// beginDevice is POST /login/device.
func (s *Service) beginDevice(c *gin.Context, in api.NewDeviceLogin) error {
	out, err := s.SignIn.BeginDeviceLogin(c, in)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// newSession is POST /login/session.
func (s *Service) newSession(c *gin.Context, in api.NewSession) (err error) {
	var out api.Session
	switch in {
	case api.NewSession{}:
		err = object.Errorf(object.KindInvalid, "give one of id_token, device and renewal")
	case api.NewSession{IDToken: in.IDToken}:
		out, err = s.exchange(c, in.IDToken)
	case api.NewSession{Device: in.Device}:
		out, err = s.SignIn.PollDevice(c, in.Device)
	case api.NewSession{Renewal: in.Renewal}:
		out, err = s.SignIn.Renew(c, in.Renewal)
	default:
		err = object.Errorf(object.KindInvalid, "give only one of id_token, device and renewal")
	}
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

func (s *Service) exchange(c *gin.Context, token string) (api.Session, error) {
	verified, err := s.SignIn.Verify(c.Request.Context(), token)
	if err != nil {
		return api.Session{}, err
	}
	k, err := s.SignIn.Exchange(c, verified, auth.Wish{})
	if err != nil {
		return api.Session{}, err
	}
	return signin.SessionOf(k), nil
}
