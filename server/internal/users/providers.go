package users

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
)

func (s *Service) registerProviders(handle rest.Router) {
	handle("GET", "/providers", rest.Counted, rest.Own, s.listProviders)
	handle("POST", "/providers/explain", rest.Counted, rest.Own, s.explain)
	handle("PUT", "/providers/:provider", rest.Counted, rest.Own, rest.With(providerParam, s.setProvider))
	handle("PATCH", "/providers/:provider", rest.Counted, rest.Own, rest.With(providerParam, s.renameProvider))
	handle("DELETE", "/providers/:provider", rest.Counted, rest.Own, rest.With(providerParam, s.removeProvider))
	handle("PUT", "/providers/:provider/rules", rest.Counted, rest.Own, rest.With(providerParam, s.setRule))
	handle("DELETE", "/users/:user/sessions", rest.Counted, rest.Own, rest.With(userParam, s.revokeSessions))
	handle("DELETE", "/sessions", rest.Counted, rest.Own, s.revokeAllSessions)
}

// listProviders is GET /providers. Rules of buckets that are gone are not shown.
func (s *Service) listProviders(c *gin.Context) error {
	users, err := s.Node.UsersNow(c.Request.Context())
	if err != nil {
		return err
	}
	buckets, err := s.SignIn.BucketNames(c.Request.Context())
	if err != nil {
		return err
	}
	out := api.Providers{Providers: []api.Provider{}}
	for _, name := range slices.Sorted(maps.Keys(users.Providers)) {
		p := users.Providers[name].Settings
		shown := api.Provider{Name: name, HasSecret: p.ClientSecret != "", Rules: []api.Rule{}, Settings: api.ProviderSettings{
			Issuer: p.Issuer, ClientID: p.ClientID, Audiences: p.Audiences, Scopes: p.Scopes, DashboardURLs: p.DashboardURLs, CA: p.CA,
			MaxSession: int64(p.MaxSession / time.Second)}}
		for _, r := range users.Providers[name].Rules {
			if rule, exists := signin.RuleOf(r, buckets); exists {
				shown.Rules = append(shown.Rules, rule)
			}
		}
		shown.Limits = limitsOfRules(users.Providers[name])
		out.Providers = append(out.Providers, shown)
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// setProvider is PUT /providers/:provider. The operator of a provider can make credentials for ever.
func (s *Service) setProvider(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.ProviderSettings](c, s.IO)
	if err = cmp.Or(rest.Caller(c).CheckPermanent("set an identity provider"), err); err != nil {
		return err
	}
	settings := clusterconfig.ParseProvider(in)
	if err := s.SignIn.Check(ctx, settings); err != nil {
		return err
	}
	s.IO.AuditDetail(c, "issuer", settings.Issuer)
	return s.IO.NoContent(c, s.Node.ChangeSignIn(ctx, control.SignIn{Provider: name, Settings: settings}))
}

// renameProvider is PATCH /providers/:provider.
func (s *Service) renameProvider(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.ProviderChange](c, s.IO)
	if err = cmp.Or(err, control.CheckProviderName(in.Name)); err != nil {
		return err
	}
	s.IO.AuditDetail(c, "name", in.Name)
	return s.IO.NoContent(c, s.Node.ChangeSignIn(ctx, control.SignIn{Provider: name, NewName: in.Name}))
}

// removeProvider is DELETE /providers/:provider.
func (s *Service) removeProvider(c *gin.Context, name string) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.ChangeSignIn(ctx, control.SignIn{Provider: name, Remove: true})
	}
	return s.IO.NoContent(c, err)
}

// setRule is PUT /providers/:provider/rules.
func (s *Service) setRule(c *gin.Context, name string) error {
	ctx, in, err := rest.JSONMutation[api.Rule](c, s.IO)
	if err != nil {
		return err
	}
	rule := &control.Rule{Claims: clusterconfig.ParseClaims(in.Claims), Arrived: in.Arrived}
	if rule.Grant, err = s.grantOf(ctx, api.Grant{Bucket: in.Bucket, Role: in.Role}); err != nil {
		return err
	}
	var claims []string
	for _, claim := range rule.Claims {
		claims = append(claims, claim.Name+"="+claim.Value)
	}
	s.IO.AuditDetail(c, "claims", strings.Join(claims, " "))
	return s.IO.NoContent(c, s.Node.ChangeSignIn(ctx, control.SignIn{Provider: name, Rule: rule}))
}

// explain is POST /providers/explain.
func (s *Service) explain(c *gin.Context) error {
	var in api.TokenToExplain
	if err := s.IO.ReadJSON(c, &in); err != nil {
		return err
	}
	out, err := s.SignIn.Explain(c.Request.Context(), in.IDToken)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// revokeAllSessions is DELETE /sessions.
func (s *Service) revokeAllSessions(c *gin.Context) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.ChangeSignIn(ctx, control.SignIn{RevokeAll: true})
	}
	return s.IO.NoContent(c, err)
}

// revokeSessions is DELETE /users/:user/sessions.
func (s *Service) revokeSessions(c *gin.Context, user string) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.ChangeSignIn(ctx, control.SignIn{Revoke: clusterconfig.CanonicalUser(user)})
	}
	return s.IO.NoContent(c, err)
}

func providerParam(c *gin.Context) (string, error) {
	return httpx.DecodeName("provider's name", c.Param("provider"))
}
