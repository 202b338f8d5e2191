// Package testissuer is an OpenID Connect provider for tests that need one to misbehave, or to run in
// a simulation. Package idp runs a certified one.
package testissuer

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"

	"github.com/skshohagmiah/bucketdb/internal/inject"
)

// The only client.
const ClientID, ClientSecret = "store", "the-client-secret"

// Claims are those of a token. A nil value removes a default one.
type Claims map[string]any

// Issuer is a running provider. It is safe for concurrent use.
type Issuer struct {
	URL string
	t   testing.TB

	mu       sync.Mutex // guards the fields below
	key      jose.JSONWebKey
	grants   map[string]*grant // by code, device code or refresh token; each is good once
	requests int
	instead  http.HandlerFunc
	habits   Habits
}

// Habits are the ways in which real providers differ. The zero value is one that takes the client's
// secret only in HTTP Basic, and always returns an ID token with all claims.
type Habits struct {
	// Authenticates reports whether a request has the client's credentials in the right place.
	Authenticates func(r *http.Request, inHeader, inForm bool) bool
	// DeviceSecretInForm: the device endpoint reads the secret only from the form, and a wrong one
	// shows only after the user has signed in, as in Dex.
	DeviceSecretInForm bool
	// RefusesOfflineAt is the path that refuses the scope offline_access.
	RefusesOfflineAt string
	// RenewsIDToken reports whether the response to a refresh with this scope has an ID token.
	RenewsIDToken func(scope string) bool
	// RefusesRefreshScope: a refresh must name no scope.
	RefusesRefreshScope bool
	// UserInfo is the status with which that endpoint responds; 0: there is none.
	UserInfo int
	// Thin: ID tokens lack the groups, as in Okta.
	Thin bool
}

type grant struct {
	claims    Claims // nil: the user has not signed in yet
	challenge string
	scope     string
	spoiled   bool // by a device request without the secret
}

// Start runs a provider on loopback until the test ends.
func Start(t testing.TB, env inject.Env) *Issuer {
	l, err := env.ListenTCP(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	i := &Issuer{URL: "http://" + l.Addr().String(), t: t, grants: map[string]*grant{}}
	i.Rotate()
	server := &http.Server{Handler: i}
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { _ = server.Close() })
	return i
}

// Rotate replaces the signing key, and withdraws the old one.
func (i *Issuer) Rotate() {
	_, private, _ := ed25519.GenerateKey(nil) // never fails
	i.mu.Lock()
	defer i.mu.Unlock()
	i.key = jose.JSONWebKey{Key: private, KeyID: rand.Text(), Algorithm: string(jose.EdDSA), Use: "sig"}
}

// Instead has a handler serve all requests, until it is called with nil.
func (i *Issuer) Instead(h http.HandlerFunc) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.instead = h
}

// Behave replaces the provider's habits.
func (i *Issuer) Behave(h Habits) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.habits = h
}

// Requests counts the requests so far.
func (i *Issuer) Requests() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.requests
}

// Token returns an ID token for the subject "ana" in the group "staff", for an hour, but for changes.
func (i *Issuer) Token(changes Claims) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.Sign(jose.SigningKey{Algorithm: jose.EdDSA, Key: i.key}, changes)
}

// Sign is Token with another key.
func (i *Issuer) Sign(key jose.SigningKey, changes Claims) (token string) {
	claims := map[string]any{"iss": i.URL, "aud": ClientID, "sub": "ana", "preferred_username": "Ana", "groups": []string{"all", "staff"},
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })
	signer, err := jose.NewSigner(key, nil)
	if err == nil {
		token, err = jwt.Signed(signer).Claims(claims).Serialize()
	}
	if err != nil {
		i.t.Error(err)
	}
	return token
}

// Authorize signs a browser in at an authorization URL, and returns the query that it brings back.
func (i *Issuer) Authorize(address string, changes Claims) url.Values {
	u, err := url.Parse(address)
	if err != nil {
		i.t.Fatal(err)
	}
	code, claims := rand.Text(), Claims{"nonce": u.Query().Get("nonce")}
	maps.Copy(claims, changes)
	i.mu.Lock()
	defer i.mu.Unlock()
	i.grants[code] = &grant{claims: claims, challenge: u.Query().Get("code_challenge")}
	return url.Values{"code": {code}, "state": u.Query()["state"], "iss": {i.URL}}
}

// Approve ends the pending device flows, and changes the claims of all logins.
func (i *Issuer) Approve(changes Claims) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, g := range i.grants {
		g.claims = Claims{}
		maps.Copy(g.claims, changes)
	}
}

func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	i.requests++
	if instead := i.instead; instead != nil {
		i.mu.Unlock()
		instead(w, r)
		return
	}
	defer i.mu.Unlock()
	if r.URL.Path == "/userinfo" && i.habits.UserInfo != http.StatusOK {
		w.WriteHeader(i.habits.UserInfo)
		return
	}
	body := i.respond(r)
	w.Header().Set("Content-Type", "application/json")
	if body["error"] != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
	_ = json.NewEncoder(w).Encode(body) // the client reports a failure
}

func (i *Issuer) respond(r *http.Request) Claims {
	id, secret, _ := r.BasicAuth()
	inHeader := id == ClientID && secret == ClientSecret
	inForm := r.FormValue("client_id") == ClientID && r.FormValue("client_secret") == ClientSecret
	authentic, lenient := inHeader, r.URL.Path == "/device" && i.habits.DeviceSecretInForm
	if i.habits.Authenticates != nil {
		authentic = i.habits.Authenticates(r, inHeader, inForm)
	}
	switch {
	case r.URL.Path == "/keys":
		return Claims{"keys": []any{Claims{"kty": "unknown"}, i.key.Public()}}
	case r.URL.Path == "/userinfo":
		claims := Claims{"sub": "ana", "groups": []string{"all", "staff"}}
		maps.Copy(claims, i.grants[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer access-")].claims)
		return claims
	case r.Method == http.MethodGet:
		return i.discovery()
	case !authentic && !lenient:
		return Claims{"error": "invalid_client"}
	case r.URL.Path != "/device":
		return i.redeem(r)
	case i.habits.RefusesOfflineAt == "/device" && strings.Contains(r.FormValue("scope"), "offline_access"):
		return Claims{"error": "invalid_scope"}
	}
	code := rand.Text()
	i.grants[code] = &grant{challenge: r.FormValue("code_challenge"), scope: r.FormValue("scope"), spoiled: lenient && !inForm}
	return Claims{"device_code": code, "user_code": "ABCD", "verification_uri": i.URL + "/verify", "expires_in": 600, "interval": 1}
}

func (i *Issuer) discovery() Claims {
	document := Claims{"issuer": i.URL, "jwks_uri": i.URL + "/keys", "authorization_endpoint": i.URL + "/auth", "token_endpoint": i.URL + "/token",
		"device_authorization_endpoint": i.URL + "/device", "authorization_response_iss_parameter_supported": true}
	if i.habits.UserInfo != 0 {
		document["userinfo_endpoint"] = i.URL + "/userinfo"
	}
	return document
}

func (i *Issuer) redeem(r *http.Request) Claims {
	code, renews := r.FormValue("code")+r.FormValue("device_code")+r.FormValue("refresh_token"), r.Form.Has("refresh_token")
	g := i.grants[code]
	switch {
	case g == nil, !renews && g.challenge != oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")):
		return Claims{"error": "invalid_grant", "error_description": "no grant " + code}
	case g.claims == nil, g.spoiled:
		return Claims{"error": "authorization_pending"}
	case i.habits.RefusesOfflineAt == "/token" && strings.Contains(g.scope, "offline_access"):
		return Claims{"error": "not_allowed"}
	case i.habits.RefusesRefreshScope && r.Form.Has("scope"):
		return Claims{"error": "invalid_scope"}
	}
	refresh, claims := "refresh-"+rand.Text(), maps.Clone(g.claims)
	delete(i.grants, code)
	i.grants[refresh] = g
	if i.habits.Thin {
		claims["groups"] = nil
	}
	out := Claims{"access_token": "access-" + refresh, "token_type": "Bearer", "refresh_token": refresh}
	if !renews || i.habits.RenewsIDToken == nil || i.habits.RenewsIDToken(r.FormValue("scope")) {
		out["id_token"] = i.Sign(jose.SigningKey{Algorithm: jose.EdDSA, Key: i.key}, claims)
	}
	return out
}
