package server

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/openid"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type claims = testissuer.Claims

const dashboardPage = "https://store.example/files/"

// signInFixture has the provider "corp", whose group "staff" may write in "assets".
type signInFixture struct {
	*fixture
	issuer     *testissuer.Issuer
	anonymous  *api.Client
	log, audit *sharedLog
}

// sharedLog is read while it is written.
type sharedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// take returns what was logged since the last call.
func (l *sharedLog) take() string {
	time.Sleep(time.Millisecond) // records follow their responses
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

func newSignInFixture(t *testing.T, rates *auth.Rates) *signInFixture {
	f := &signInFixture{issuer: testissuer.Start(t, sim.Env(t)), log: &sharedLog{}, audit: &sharedLog{}}
	f.fixture = newFixture(t, Options{RequireAuth: true, Env: sim.Env(t), Rates: rates,
		Logger: slog.New(slog.NewTextHandler(f.log, nil)), Audit: slog.NewJSONHandler(f.audit, nil)})
	f.anonymous = clientAt(t, f.addr, api.ClientOptions{Retries: -1})
	f.setProvider()
	f.rule("assets", "write", "groups", "staff")
	return f
}

func (f *signInFixture) setProvider() {
	f.t.Helper()
	check(f.t, f.client.SetProvider(f.t.Context(), "corp", api.ProviderSettings{Issuer: f.issuer.URL, ClientID: testissuer.ClientID,
		ClientSecret: testissuer.ClientSecret, Audiences: []string{"pods"}, DashboardURLs: []string{dashboardPage}}))
}

// rule sets a rule with claims, each a name and a value.
func (f *signInFixture) rule(bucket, role string, pairs ...string) {
	f.t.Helper()
	r := api.Rule{Bucket: api.Name(bucket), Role: role, Claims: map[string]string{}}
	for i := 0; i < len(pairs); i += 2 {
		r.Claims[pairs[i]] = pairs[i+1]
	}
	check(f.t, f.client.SetRule(f.t.Context(), "corp", r))
}

func (f *signInFixture) session(changes claims) api.Session {
	f.t.Helper()
	s, err := f.anonymous.SignIn(f.t.Context(), api.NewSession{IDToken: f.issuer.Token(changes)})
	check(f.t, err)
	return s
}

// refused checks that a sign-in fails with a kind, and that client and log get the cause.
func (f *signInFixture) refused(proof api.NewSession, kind object.Kind, cause string) {
	f.t.Helper()
	f.log.take()
	_, err := f.anonymous.SignIn(f.t.Context(), proof)
	log := f.log.take()
	if !object.IsKind(err, kind) || !strings.Contains(err.Error(), cause) || !strings.Contains(log, "sign-in refused") || !strings.Contains(log, cause) {
		f.t.Errorf("want %v with %q, got %v: %v; the log has %s", kind, cause, object.KindOf(err), err, log)
	}
	if secret := proof.IDToken + proof.Renewal + proof.Device; strings.Contains(log, secret) || strings.Contains(log, "refresh-") {
		f.t.Errorf("the log has a secret: %s", log)
	}
}

func bearerOf(s api.Session) string {
	return "Authorization: Bearer " + s.Credentials().Token(time.Now().Add(24*time.Hour))
}

func TestRulesMapClaimsToRoles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		_, err := f.client.CreateBucket(t.Context(), "models", "")
		check(t, err)
		f.rule("models", "read", "sub", "system:serviceaccount:ml:*", "kubernetes.io.namespace", "ml")
		f.rule("*", "read", "email", "boss@example.com")
		pod := claims{"aud": []string{"pods"}, "sub": "system:serviceaccount:ml:serve", "groups": nil, "kubernetes.io": claims{"namespace": "ml"}}

		ana, served := bearerOf(f.session(nil)), bearerOf(f.session(pod))
		f.want(201, "PUT", "/objects/assets/x", "x", ana)
		f.want(403, "GET", "/buckets/models/objects", "", ana)
		f.want(200, "GET", "/buckets/models/objects", "", served)
		f.want(403, "PUT", "/objects/models/x", "x", served)
		f.want(403, "GET", "/objects/assets/x", "", served)
		f.want(200, "GET", "/cluster", "", bearerOf(f.session(claims{"email": "boss@example.com", "email_verified": true})))
		for cause, changes := range map[string]claims{
			"the token has groups=staffing":       {"groups": "staffing"},
			"the token has no verified email":     {"groups": nil, "email": "boss@example.com"},
			"the token has no kubernetes.io.name": {"groups": nil, "sub": pod["sub"]},
		} {
			f.refused(api.NewSession{IDToken: f.issuer.Token(changes)}, object.KindPermission, cause)
		}

		t.Log("a change of the rules applies to sessions that exist")
		f.rule("models", "write", "groups", "staff")
		f.want(201, "PUT", "/objects/models/x", "x", ana)
		f.rule("assets", "none", "groups", "staff")
		f.want(403, "GET", "/objects/assets/x", "", ana)
		f.rule("models", "none", "groups", "staff")
		f.want(401, "GET", "/buckets", "", ana)

		t.Log("a rule does not carry over to another bucket of the same name")
		f.want(204, "DELETE", "/objects/models/x", "", as(f.root))
		f.want(204, "DELETE", "/buckets/models", "", as(f.root))
		f.want(201, "POST", "/buckets", `{"name":"models"}`, as(f.root))
		f.refused(api.NewSession{IDToken: f.issuer.Token(pod)}, object.KindPermission, "no rule")
	})
}

func TestIdentityIsIssuerAndSubject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.want(201, "POST", "/buckets", `{"name":"local"}`, as(f.user("ana")))
		same := claims{"email": "ana@example.com", "email_verified": true}
		ana := bearerOf(f.session(same))
		f.want(403, "GET", "/buckets/local", "", ana)
		if a := f.want(201, "POST", "/buckets", `{"name":"own"}`, ana); !strings.Contains(a.body, `"owner":"corp:ana"`) {
			t.Error(a.body)
		}
		same["sub"] = "root"
		other := bearerOf(f.session(same))
		f.want(403, "GET", "/buckets/own", "", other)
		f.want(403, "GET", "/users", "", other)
		f.want(200, "GET", "/buckets/own", "", bearerOf(f.session(claims{"preferred_username": "renamed"})))
	})
}

func TestExplainSaysWhatATokenGets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.rule("*", "owner", "groups", "admins")
		e, err := f.client.ExplainToken(t.Context(), f.issuer.Token(nil))
		check(t, err)
		if got := fmt.Sprintf("%s %s %v %v %q", e.User, e.Person, e.Rules, e.Grants, e.Refusal); got != `corp:ana Ana [{{map[groups:staff] assets write false} true } `+
			`{{map[groups:admins] * owner false} false the token has groups=all,staff}] [{assets write}] ""` {
			t.Error(got)
		}
		for cause, changes := range map[string]claims{"no rule": {"groups": nil}, "audience": {"aud": "other"}} {
			if e, err := f.client.ExplainToken(t.Context(), f.issuer.Token(changes)); err != nil || !strings.Contains(e.Refusal, cause) || len(e.Grants) > 0 {
				t.Errorf("%s: %+v, %v", cause, e, err)
			}
		}
		shown := f.want(200, "GET", "/providers", "", as(f.root)).body + f.want(200, "GET", "/login/providers", "").body + f.audit.take()
		if strings.Contains(shown, testissuer.ClientSecret) || strings.Contains(shown, "eyJ") || !strings.Contains(shown, `"has_client_secret":true`) {
			t.Errorf("a secret or a token is shown: %s", shown)
		}
	})
}

func TestSignInRefusals(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		other, encode := testissuer.Start(t, sim.Env(t)), base64.RawURLEncoding.EncodeToString
		good, bob := strings.Split(f.issuer.Token(nil), "."), strings.Split(f.issuer.Token(claims{"sub": "bob"}), ".")
		for cause, token := range map[string]string{
			"is not a provider of this cluster": other.Token(nil),
			"publishes no signing key":          other.Token(claims{"iss": f.issuer.URL}),
			"its signature is wrong":            good[0] + "." + bob[1] + "." + good[2],
			"is not this cluster":               f.issuer.Token(claims{"aud": "another"}),
			"was issued to the client":          f.issuer.Token(claims{"aud": []string{"another", testissuer.ClientID}, "azp": "another"}),
			"has expired":                       f.issuer.Token(claims{"exp": time.Now().Unix() - 1}),
			"valid until 0001":                  f.issuer.Token(claims{"exp": nil}),
			"not before":                        f.issuer.Token(claims{"nbf": time.Now().Add(time.Hour).Unix()}),
			"time of issue":                     f.issuer.Token(claims{"iat": time.Now().Add(time.Hour).Unix()}),
			"its subject":                       f.issuer.Token(claims{"sub": nil}),
			"such as a logout":                  f.issuer.Token(claims{"events": claims{}}),
			"HS256":                             f.issuer.Sign(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(strings.Repeat(testissuer.ClientSecret, 2))}, nil),
			"its algorithm":                     encode([]byte(`{"alg":"none"}`)) + "." + good[1] + ".",
			"not a signed JSON Web Token":       "two.parts",
		} {
			start := time.Now()
			if f.refused(api.NewSession{IDToken: token}, object.KindUnauthenticated, cause); time.Since(start) > 2*time.Second {
				t.Errorf("%s: it took %v", cause, time.Since(start))
			}
		}
		if other.Requests() > 0 {
			t.Error("the node has contacted an issuer that a token named")
		}
		f.refused(api.NewSession{IDToken: f.issuer.Token(claims{"x": strings.Repeat("x", openid.MaxToken)})}, object.KindTooLarge, "up to 20000")
		f.refused(api.NewSession{IDToken: strings.Repeat("x", 100<<10)}, object.KindTooLarge, "larger than")

		s := f.session(nil)
		f.refused(api.NewSession{Renewal: strings.TrimPrefix(s.Token, api.SessionTokenPrefix)}, object.KindUnauthenticated, "not issued by this cluster")
		for _, c := range []api.Credentials{{AccessKey: s.Token[:len(s.Token)-4] + "AAAA", SecretKey: s.SecretKey}, {AccessKey: s.Token, SecretKey: "wrong"},
			{AccessKey: s.Token}, {AccessKey: s.AccessKey, SecretKey: s.SecretKey}, {AccessKey: api.SessionTokenPrefix}} {
			f.want(401, "GET", "/buckets", "", as(c))
			f.want(401, "GET", "/buckets", "", "Authorization: Bearer "+c.Token(time.Now().Add(time.Hour)))
		}
	})
}

func TestSigningKeysAreCachedAndRotated(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.session(nil)
		before, old := f.issuer.Requests(), api.NewSession{IDToken: f.issuer.Token(nil)}
		for range 20 {
			f.session(nil)
		}
		if n := f.issuer.Requests() - before; n != 0 {
			t.Errorf("20 sign-ins sent %d requests to the provider", n)
		}
		f.issuer.Rotate()
		f.session(nil)
		f.refused(old, object.KindUnauthenticated, "no signing key")

		t.Log("a withdrawn key ends also if no token has the new one")
		old.IDToken = f.issuer.Token(nil)
		f.issuer.Rotate()
		time.Sleep(openid.KeysFresh)
		f.refused(old, object.KindUnauthenticated, "no signing key")

		before = f.issuer.Requests()
		var flood sync.WaitGroup
		for range 50 {
			flood.Go(func() { _, _ = f.anonymous.SignIn(t.Context(), old) })
		}
		if flood.Wait(); f.issuer.Requests()-before > 4 {
			t.Errorf("50 tokens with an unknown key sent %d requests to the provider", f.issuer.Requests()-before)
		}
	})
}

func TestProviderThatFails(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		elsewhere := testissuer.Start(t, sim.Env(t))
		for cause, fault := range map[string]http.HandlerFunc{
			"deadline exceeded": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
			"EOF":               func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			"502":               func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) },
			"not followed": func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, elsewhere.URL+r.URL.Path, http.StatusFound)
			},
			"more than":     func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2<<20)) },
			"did not match": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"issuer":%q}`, elsewhere.URL) },
			"must use https": func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":"http://keys.invalid"}`, f.issuer.URL)
			},
		} {
			f.issuer.Instead(fault)
			time.Sleep(10 * time.Second) // the last failure is forgotten
			start, before := time.Now(), f.issuer.Requests()
			for range 3 {
				f.refused(api.NewSession{IDToken: f.issuer.Token(nil)}, object.KindUnavailable, cause)
			}
			if took := time.Since(start); took > openid.Timeout+time.Second || f.issuer.Requests() != before+1 {
				t.Errorf("%s: three refusals took %v and %d requests", cause, took, f.issuer.Requests()-before)
			}
			f.want(200, "GET", "/buckets", "", f.logIn(f.root))
			if err := f.client.SetProvider(t.Context(), "corp", api.ProviderSettings{Issuer: f.issuer.URL, ClientID: "x"}); !object.IsKind(err, object.KindInvalid) {
				t.Errorf("%s: the provider is set: %v", cause, err)
			}
		}
		if elsewhere.Requests() > 0 {
			t.Error("a redirect was followed")
		}

		t.Log("keys outlast an outage, but not a long one")
		f.issuer.Instead(nil)
		time.Sleep(10 * time.Second)
		f.session(nil)
		f.issuer.Instead(http.NotFound)
		time.Sleep(openid.KeysFresh)
		f.session(nil)
		time.Sleep(openid.KeysKept)
		f.refused(api.NewSession{IDToken: f.issuer.Token(nil)}, object.KindUnavailable, "404")
	})
}

// cookieIn returns the header with which a browser sends the last cookie of a response.
func cookieIn(t *testing.T, a answered) string {
	t.Helper()
	set := a.header.Values("Set-Cookie")
	c, err := http.ParseSetCookie(set[len(set)-1])
	if err != nil || !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.MaxAge <= 0 {
		t.Fatalf("the cookie is %+v, %v", c, err)
	}
	return "Cookie: " + c.Name + "=" + c.Value
}

func TestBrowserSignInIsBoundToItsBrowser(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		begin := func(changes claims) (cookie string, response url.Values) {
			a, to := f.want(200, "POST", "/login/browser", `{"provider":"corp","page":"`+dashboardPage+`"}`), api.BrowserLogin{}
			check(t, json.Unmarshal([]byte(a.body), &to))
			return cookieIn(t, a), f.issuer.Authorize(to.URL, changes)
		}
		finish := func(status int, cause, cookie string, response url.Values) answered {
			t.Helper()
			a := f.want(status, "POST", "/login/browser/finish", `{"query":"?`+response.Encode()+`"}`, cookie)
			if log := f.log.take(); !strings.Contains(a.body, cause) || status != 200 && !strings.Contains(log, cause) {
				t.Errorf("want %q: %s; the log has %s", cause, a.body, log)
			}
			return a
		}
		cookie, response := begin(nil)
		login := cookieIn(t, finish(200, `"user":"corp:ana"`, cookie, response))
		f.want(201, "PUT", "/objects/assets/x", "x", login, api.HeaderCSRF+": 1")
		finish(401, "invalid_grant", cookie, response) // a code is good once

		victim, own := begin(nil)
		cookie, response = begin(nil)
		finish(401, "has not begun", "Cookie: a=b", response)
		finish(401, "the state", victim, response)
		own.Set("code", response.Get("code")) // a stolen code fails PKCE
		finish(401, "invalid_grant", victim, own)
		for _, issuer := range [][]string{nil, {"https://other.example"}} {
			finish(401, "comes from the issuer", cookie, url.Values{"code": response["code"], "state": response["state"], "iss": issuer})
		}
		finish(401, "access_denied", cookie, url.Values{"error": {"access_denied"}, "state": response["state"], "iss": response["iss"]})
		for _, c := range []struct {
			cause   string
			changes claims
		}{{"its nonce", claims{"nonce": "another"}}, {"its nonce", claims{"nonce": nil}}, {"client alone", claims{"aud": "pods"}},
			{"client alone", claims{"aud": []string{testissuer.ClientID, "another"}}}} {
			cookie, response := begin(c.changes)
			finish(401, c.cause, cookie, response)
		}
		time.Sleep(10 * time.Minute)
		finish(401, "too long", cookie, response)

		for _, page := range []string{"https://other.example/", dashboardPage + "objects/public/page/", "//other.example/"} {
			if f.want(403, "POST", "/login/browser", `{"provider":"corp","page":"`+page+`"}`); !strings.Contains(f.log.take(), page) {
				t.Errorf("the log does not name %s", page)
			}
		}
		f.want(403, "POST", "/login/browser", `{"provider":"corp","page":"`+dashboardPage+`"}`, "Origin: https://other.example")
		f.want(204, "DELETE", "/login", "", login, api.HeaderCSRF+": 1")
		f.want(401, "GET", "/buckets", "", login)
	})
}

// deviceLogin runs a device flow.
func (f *signInFixture) deviceLogin() api.Session {
	f.t.Helper()
	d, err := f.anonymous.BeginDeviceLogin(f.t.Context(), "corp")
	check(f.t, err)
	if s, err := f.anonymous.SignIn(f.t.Context(), api.NewSession{Device: d.Device}); err != nil || s != (api.Session{Pending: true}) {
		f.t.Fatalf("before the user has signed in: %+v, %v", s, err)
	}
	f.issuer.Approve(nil)
	s, err := f.anonymous.SignIn(f.t.Context(), api.NewSession{Device: d.Device})
	check(f.t, err)
	return s
}

func TestRenewalAsksTheProviderAgain(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		first := f.deviceLogin()
		next, err := f.anonymous.SignIn(t.Context(), api.NewSession{Renewal: first.Renewal})
		check(t, err)
		f.want(201, "PUT", "/objects/assets/x", "x", bearerOf(next))
		f.refused(api.NewSession{Renewal: first.Renewal}, object.KindUnauthenticated, "invalid_grant")
		f.issuer.Approve(claims{"groups": "all"})
		f.refused(api.NewSession{Renewal: next.Renewal}, object.KindPermission, "no rule")
		next = f.deviceLogin()
		f.issuer.Approve(claims{"sub": "bob"})
		f.refused(api.NewSession{Renewal: next.Renewal}, object.KindUnauthenticated, "another subject")
	})
}

func TestRevocationEndsEverythingOfOneIdentity(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.want(201, "PUT", "/objects/assets/x", "x", as(f.root))
		ana, bob, token := f.deviceLogin(), f.session(claims{"sub": "auth0|b/ob"}), f.issuer.Token(nil)
		cookie, link := f.logIn(ana.Credentials()), f.share(bearerOf(ana))
		child := f.assume(ana.Credentials(), "")
		approved, err := f.anonymous.BeginDeviceLogin(t.Context(), "corp")
		check(t, err)
		f.issuer.Approve(nil)
		check(t, f.client.RevokeSessions(t.Context(), "corp:ana"))
		f.refused(api.NewSession{Device: approved.Device}, object.KindUnauthenticated, "revoked")
		for _, header := range []string{bearerOf(ana), cookie, as(child)} {
			f.want(401, "GET", "/buckets", "", header)
		}
		f.want(401, "GET", link.Path, "")
		f.refused(api.NewSession{Renewal: ana.Renewal}, object.KindUnauthenticated, "revoked")
		f.refused(api.NewSession{IDToken: token}, object.KindPermission, "revoked")
		f.want(200, "GET", "/buckets", "", bearerOf(bob))
		again := f.deviceLogin()
		f.want(200, "GET", "/buckets", "", bearerOf(again))

		for _, name := range []string{"corp:auth0|b/ob", bob.User} {
			time.Sleep(time.Second)
			bob = f.session(claims{"sub": "auth0|b/ob"})
			check(t, f.client.RevokeSessions(t.Context(), name))
			f.want(401, "GET", "/buckets", "", bearerOf(bob))
		}

		t.Log("a token has one spelling")
		padded := again.Credentials()
		padded.AccessKey += "\n"
		f.want(401, "GET", "/buckets", "", "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte(padded.AccessKey+":"+padded.SecretKey)))

		t.Log("a local user's login ends too")
		cookie = f.logIn(f.root)
		check(t, f.client.RevokeSessions(t.Context(), "root"))
		f.want(401, "GET", "/buckets", "", cookie)
		time.Sleep(2 * time.Second)
		f.want(200, "GET", "/buckets", "", f.logIn(f.root))

		t.Log("a provider that returns brings no session back")
		check(t, f.client.RemoveProvider(t.Context(), "corp"))
		f.setProvider()
		f.rule("assets", "write", "groups", "staff")
		f.want(401, "GET", "/buckets", "", bearerOf(again))
		f.refused(api.NewSession{Renewal: again.Renewal}, object.KindUnauthenticated, "removed")
	})
}

func TestRevokingAllSessionsMakesTheOldSecretWorthless(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.want(201, "PUT", "/objects/assets/x", "x", as(f.root))
		ana, local := f.deviceLogin(), f.assume(f.root, "")
		cookie, link := f.logIn(ana.Credentials()), f.share(bearerOf(ana))
		stolen, err := f.node.UsersNow(t.Context())
		check(t, err)
		genuine, err := f.s.authority.Key(t.Context(), ana.Credentials().AccessKey)
		check(t, err)
		forge := func() string {
			k, err := auth.Issue(stolen, genuine.Session.Terms)
			check(t, err)
			return as(api.Credentials{AccessKey: k.ID, SecretKey: k.Secret})
		}
		cached := []string{bearerOf(ana), cookie, as(local), forge()}
		for _, header := range cached {
			f.want(200, "GET", "/buckets", "", header)
		}

		f.want(403, "DELETE", "/sessions", "", bearerOf(ana))
		check(t, f.client.RevokeAllSessions(t.Context()))
		for _, header := range append(cached, forge()) {
			f.want(401, "GET", "/buckets", "", header)
		}
		f.want(401, "GET", link.Path, "")
		f.refused(api.NewSession{Renewal: ana.Renewal}, object.KindUnauthenticated, "revoked")
		for _, header := range []string{as(f.root), as(f.assume(f.root, "")), bearerOf(f.deviceLogin())} {
			f.want(200, "GET", "/buckets", "", header)
		}
	})
}

// share makes a link to assets/x for a week.
func (f *fixture) share(header string) (link api.Share) {
	f.t.Helper()
	check(f.t, json.Unmarshal([]byte(f.want(200, "POST", "/objects/assets/x?share=604800", "", header).body), &link))
	f.want(200, "GET", link.Path, "")
	return link
}

func TestNothingOutlivesTemporaryCredentials(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.rule("*", "owner", "groups", "staff")
		check(t, f.client.SetProvider(t.Context(), "corp", api.ProviderSettings{Issuer: f.issuer.URL, ClientID: testissuer.ClientID, MaxSession: 60}))
		s := f.session(nil)
		token := bearerOf(s)
		f.want(201, "PUT", "/objects/assets/x", "x", token)
		f.want(204, "POST", "/users", `{"name":"app"}`, token)
		f.want(403, "POST", "/users/app/keys", `{"access_key":"app","secret_key":"long-enough"}`, token)
		id := api.InvitationID("a secret")
		invitation := `{"id":"` + id + `","user":"app","seconds":60,"access_key":"` + f.root.AccessKey + `","signature":"%s"}`
		signed := fmt.Sprintf(invitation, f.root.SignInvitation(id, "app"))
		f.want(403, "POST", "/invitations", signed, token)
		f.want(403, "POST", "/invitations", signed, as(f.assume(f.root, "")))
		f.want(403, "POST", "/invitations", fmt.Sprintf(invitation, ""), "Authorization: Bearer "+f.root.Token(time.Now().Add(time.Minute)))
		f.want(204, "POST", "/invitations", signed, as(f.root))
		f.want(403, "PUT", "/providers/corp", `{"issuer":"`+f.issuer.URL+`","client_id":"mine"}`, token)
		cookie, link, child := f.logIn(s.Credentials()), f.share(token), f.assume(s.Credentials(), "")
		if link.Expires.After(s.Expires) || !link.Shortened || f.share(as(f.root)).Shortened || strings.Contains(link.Path, s.SecretKey) {
			t.Errorf("credentials until %v made the link %+v", s.Expires, link)
		}
		events, err := clientAt(t, f.addr, api.ClientOptions{Authorize: s.Credentials().Authorize(), Retries: -1}).Events(t.Context(), nil)
		check(t, err)
		defer events.Close()
		for err == nil && time.Since(s.Expires) < time.Minute {
			_, err = events.Next()
		}
		if late := time.Since(s.Expires); late < 0 || late > api.HeartbeatEvery {
			t.Errorf("the stream ended %v after the expiry: %v", late, err)
		}
		for _, header := range []string{token, cookie, as(child), as(s.Credentials())} {
			if a := f.want(401, "GET", "/buckets", "", header); !strings.Contains(a.body, "expired") {
				t.Error(a.body)
			}
		}
		f.want(401, "GET", link.Path, "")
	})
}

func TestAuditNamesThePerson(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, nil)
		f.audit.take()
		s := f.deviceLogin()
		f.want(201, "PUT", "/objects/assets/x", "x", bearerOf(s))
		f.want(403, "GET", "/users", "", bearerOf(s))
		log, records := f.audit.take(), 0
		for line := range strings.Lines(log) {
			if strings.Contains(line, `"user":"corp:ana","access_key":"`+s.AccessKey+`"`) && strings.Contains(line, `"person":"Ana"`) {
				records++
			}
		}
		if records != 3 || strings.Contains(log, s.SecretKey) || strings.Contains(log, s.Token) || strings.Contains(log, s.Renewal) {
			t.Errorf("want the sign-in, the change and the refusal, without secrets: %s", log)
		}
	})
}

func TestSessionsStoreNothingAndShareARate(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newSignInFixture(t, auth.NewRates(10))
		before, err := f.node.UsersNow(t.Context())
		check(t, err)
		var sessions []api.Session
		for range 11 {
			sessions = append(sessions, f.session(nil))
		}
		for _, s := range sessions[1:] {
			f.want(200, "GET", "/buckets", "", bearerOf(s))
		}
		f.want(503, "GET", "/buckets", "", bearerOf(sessions[0]))
		if after, err := f.node.UsersNow(t.Context()); err != nil || after.Generation != before.Generation {
			t.Errorf("11 sessions took the users from generation %d to %d, %v", before.Generation, after.Generation, err)
		}
	})
}
