package openid

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Grant is what a token endpoint returned.
type Grant struct {
	// Token has neither a subject nor claims if a refresh has brought none.
	*Token
	Refresh string // "": it cannot be renewed
	Scope   string // what a refresh may name
	// Partial means that the user may have claims that Token lacks.
	Partial bool

	access string
}

// Refresh redeems a refresh token, whose grant has this scope or an unknown one. The result has the
// same token unless the provider has replaced it.
func (c Client) Refresh(ctx context.Context, token, scope string) (Grant, error) {
	params := url.Values{}
	if scope != "" { // some providers return an ID token only if the request names openid
		params.Set("scope", scope)
	}
	resp, err := c.redeem(ctx, "refresh_token", "refresh_token", token, params)
	if scope != "" && isRefusal(err, "invalid_scope", "invalid_request") {
		return c.Refresh(ctx, token, "")
	}
	if err != nil {
		return Grant{}, err
	}
	// The ID token is optional (OpenID Connect Core, section 12.2). An outage of the signing keys must
	// not cost the login either, whose old refresh token may be spent.
	g, err := c.grantOf(ctx, resp)
	if errors.Is(err, errNoIDToken) || errors.Is(err, ErrUnreachable) || object.IsKind(err, object.KindOverload) {
		g.Token, g.Partial, err = &Token{claims: map[string]json.RawMessage{}, values: map[string][]string{}}, true, nil
	}
	g.Scope = scope
	return g, err
}

// redeem sends a grant to the token endpoint.
func (c Client) redeem(ctx context.Context, grantType, name, secret string, params url.Values) (resp *oauth2.Token, _ error) {
	m, err := c.current(ctx)
	if err != nil {
		return nil, err
	}
	params.Set("grant_type", grantType)
	params.Set(name, secret)
	config := clientcredentials.Config{ClientID: c.settings.ClientID, TokenURL: m.endpoint.TokenURL, AuthStyle: oauth2.AuthStyleInParams, EndpointParams: params}
	methods := []authMethod{inHeader, inForm} // the first is the default of OpenID Connect
	if c.wantsForm.Load() || m.AuthMethods != nil && !slices.Contains(m.AuthMethods, "client_secret_basic") {
		slices.Reverse(methods)
	}
	method, err := c.exchange(ctx, methods, secret, func(ctx context.Context) (err error) { resp, err = config.Token(ctx); return err })
	if err == nil || errors.Is(err, ErrPending) {
		c.wantsForm.Store(method == inForm)
	}
	return resp, err
}

var errNoIDToken = errors.New("the provider returned no ID token")

// grantOf verifies the ID token in a response. With an error, only the grant's Token is missing.
func (c Client) grantOf(ctx context.Context, resp *oauth2.Token) (Grant, error) {
	g := Grant{Refresh: resp.RefreshToken, access: resp.AccessToken}
	raw, _ := resp.Extra("id_token").(string)
	if raw == "" {
		return g, &object.Error{Kind: object.KindUnauthenticated, Err: errNoIDToken}
	}
	t, err := c.Verify(ctx, raw)
	if err != nil {
		return g, err
	}
	// OpenID Connect Core, section 3.1.3.7. A token that names this client as its party may have any
	// further audience.
	foreign := func(audience string) bool { return !c.accepts(audience) }
	party := t.Values("azp")
	if !slices.Contains(t.audiences, c.settings.ClientID) || len(party) == 0 && slices.ContainsFunc(t.audiences, foreign) ||
		len(party) > 0 && party[0] != c.settings.ClientID {
		return g, invalidToken("its audience %.200q is not this cluster's client alone", strings.Join(t.audiences, " "))
	}
	g.Token = t
	return g, nil
}

// grantedScope returns the scope of a response that has an ID token (RFC 6749, section 5.1).
func grantedScope(resp *oauth2.Token, requested string) string {
	named, _ := resp.Extra("scope").(string)
	scopes := strings.Fields(cmp.Or(named, requested))
	if len(scopes) > 0 && !slices.Contains(scopes, oidc.ScopeOpenID) {
		scopes = append(scopes, oidc.ScopeOpenID)
	}
	return strings.Join(scopes, " ")
}

// Complete adds the claims that only the provider's UserInfo endpoint has. Many providers keep them
// out of an ID token that comes with an access token (OpenID Connect Core, section 5.4). If the
// endpoint is down, the grant becomes partial.
func (c Client) Complete(ctx context.Context, g *Grant) {
	m := c.known.Load()
	if m == nil || m.UserInfo == "" {
		return
	}
	var claims map[string]json.RawMessage
	err := c.limited(ctx, func(ctx context.Context) error {
		return getJSON(ctx, &http.Client{Transport: c.transport}, m.UserInfo, http.Header{"Authorization": {"Bearer " + g.access}}, &claims)
	})
	if err != nil {
		g.Partial = g.Partial || !errors.As(err, new(unusable))
		return
	}
	var subject string
	if json.Unmarshal(claims["sub"], &subject) != nil || subject == "" || g.Subject != "" && g.Subject != subject { // section 5.3.2
		return
	}
	if g.Has("email") && !slices.Equal(textsOf(g.claims["email"]), textsOf(claims["email"])) {
		delete(claims, "email_verified") // it is about another address
	} else if !g.Has("email") {
		delete(g.claims, "email_verified")
	}
	for name, value := range claims {
		if g.claims[name] == nil {
			g.claims[name] = value
		}
	}
	g.Subject = subject
	clear(g.values)
}
