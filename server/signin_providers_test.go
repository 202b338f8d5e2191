package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type habits = testissuer.Habits

func neverIDToken(string) bool { return false }

// renew replaces a session, and checks that the new one may write.
func (f *signInFixture) renew(s *api.Session) {
	f.t.Helper()
	next, err := f.anonymous.SignIn(f.t.Context(), api.NewSession{Renewal: s.Renewal})
	check(f.t, err)
	if next.Person != "Ana" {
		f.t.Errorf("the person is %q", next.Person)
	}
	f.want(201, "PUT", "/objects/assets/"+next.AccessKey, "x", bearerOf(next))
	*s = next
}

func TestLoginWorksWithTheHabitsOfProviders(t *testing.T) {
	for name, h := range map[string]habits{
		"the device endpoint reads only the form": {DeviceSecretInForm: true},
		"the secret is only in the form":          {Authenticates: func(_ *http.Request, header, form bool) bool { return form && !header }},
		"Basic goes without a client_id":          {Authenticates: func(r *http.Request, header, _ bool) bool { return header && !r.Form.Has("client_id") }},
		"Basic needs a client_id for a device": {Authenticates: func(r *http.Request, header, _ bool) bool {
			return header && r.Form.Has("client_id") == (r.URL.Path == "/device")
		}},
		"the client may not have offline_access": {RefusesOfflineAt: "/device"},
		"a refresh has no ID token":              {RenewsIDToken: neverIDToken},
		"a refresh must name no scope":           {RefusesRefreshScope: true},
		"only UserInfo has the groups":           {Thin: true, UserInfo: 200},
		"UserInfo refuses the access token":      {RenewsIDToken: neverIDToken, UserInfo: 401},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f := newSignInFixture(t, nil)
				f.issuer.Behave(h)
				s := f.deviceLogin()
				f.renew(&s)
				f.renew(&s)
			})
		})
	}
}

func TestRenewalFollowsTheClaimsThatItCanGet(t *testing.T) {
	for name, h := range map[string]habits{
		"an ID token, if the scope is named": {RenewsIDToken: func(scope string) bool { return strings.Contains(scope, "openid") }},
		"UserInfo alone":                     {RenewsIDToken: neverIDToken, UserInfo: 200},
		"a thin ID token and UserInfo":       {Thin: true, UserInfo: 200},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f := newSignInFixture(t, nil)
				f.issuer.Behave(h)
				s := f.deviceLogin()
				f.renew(&s)
				f.issuer.Approve(claims{"groups": "all"})
				f.refused(api.NewSession{Renewal: s.Renewal}, object.KindPermission, "no rule")
				s = f.deviceLogin()
				f.issuer.Approve(claims{"sub": "bob"})
				f.refused(api.NewSession{Renewal: s.Renewal}, object.KindUnauthenticated, "another subject")
			})
		})
	}
}

// A renewal has spent its refresh token when it finds that it cannot get the claims.
func TestOutageOfUserInfoDoesNotEndALogin(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.issuer.Behave(habits{Thin: true, UserInfo: 200})
		s := f.deviceLogin()
		f.issuer.Behave(habits{Thin: true, UserInfo: 503})
		f.renew(&s)
		f.renew(&s)
		f.issuer.Behave(habits{Thin: true, UserInfo: 302}) // no outage, so it preserves no role
		f.refused(api.NewSession{Renewal: s.Renewal}, object.KindPermission, "no rule")
	})
}

// ZITADEL names a project's other clients too.
func TestLoginAcceptsFurtherAudiencesOfItsOwnToken(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		s := f.deviceLogin()
		f.issuer.Approve(claims{"aud": []string{"project", testissuer.ClientID}, "azp": testissuer.ClientID})
		f.renew(&s)
		f.issuer.Approve(claims{"aud": []string{"pods", testissuer.ClientID}, "azp": "pods"})
		f.refused(api.NewSession{Renewal: s.Renewal}, object.KindUnauthenticated, "client alone")
	})
}

func TestUserWithoutOfflineAccessSignsInWithoutIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.issuer.Behave(habits{RefusesOfflineAt: "/token"})
		approved := func(d api.DeviceLogin, err error) api.NewSession {
			check(t, err)
			f.issuer.Approve(nil)
			return api.NewSession{Device: d.Device}
		}
		f.refused(approved(f.anonymous.BeginDeviceLogin(t.Context(), "corp")), object.KindNotSupported, "not_allowed")
		s, err := f.anonymous.SignIn(t.Context(), approved(f.anonymous.BeginOnlineDeviceLogin(t.Context(), "corp")))
		check(t, err)
		f.renew(&s)

		t.Log("a scope that the administrator has named stays")
		check(t, f.client.SetProvider(t.Context(), "corp", api.ProviderSettings{Issuer: f.issuer.URL, ClientID: testissuer.ClientID,
			ClientSecret: testissuer.ClientSecret, Scopes: []string{"offline_access"}}))
		f.refused(approved(f.anonymous.BeginOnlineDeviceLogin(t.Context(), "corp")), object.KindUnauthenticated, "not_allowed")
	})
}

func TestRefusedRequestGoesToTheNextNode(t *testing.T) {
	f, refusing := newFixture(t, Options{RequireAuth: true}), atomic.Bool{}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: f.addr})
	skewed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refusing.Load() {
			r.Header.Del("Authorization")
		}
		proxy.ServeHTTP(w, r)
	}))
	defer skewed.Close()
	refusals := 0
	client, err := api.NewClient([]string{skewed.URL, f.addr}, api.ClientOptions{Authorize: f.root.Authorize(), NoLeaderHints: true,
		Reauthorize: func(context.Context, time.Time) bool { refusals++; return refusals == 1 }})
	check(t, err)
	defer client.Close()
	for range 2 {
		_, err := client.Providers(t.Context())
		check(t, err)
		refusing.Store(true)
	}
}
