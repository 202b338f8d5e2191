package openid

import (
	"context"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Errors of PollDevice after which the client polls again (RFC 8628, section 3.5).
var (
	ErrPending  = errors.New("authorization_pending")
	ErrSlowDown = errors.New("slow_down")
)

// Browser is the state of an authorization code flow, which only the browser that began it may have.
type Browser struct {
	Page     string `cbor:"1,keyasint"` // the redirect URI
	State    string `cbor:"2,keyasint"`
	Nonce    string `cbor:"3,keyasint"`
	Verifier string `cbor:"4,keyasint"` // RFC 7636
}

// Device is the state of a device flow.
type Device struct {
	Code     string `cbor:"1,keyasint"`
	Verifier string `cbor:"2,keyasint"`
}

// Grant is what a token endpoint returned.
type Grant struct {
	*Token
	Refresh string // "": it cannot be renewed
}

func (c Client) config(m *metadata, scopes ...string) *oauth2.Config {
	scopes = slices.Concat(scopes, []string{oidc.ScopeOpenID}, c.settings.Scopes)
	slices.Sort(scopes)
	return &oauth2.Config{ClientID: c.settings.ClientID, Endpoint: m.endpoint, Scopes: slices.Compact(scopes)}
}

// BeginBrowser returns the address at which a browser signs in, to return to page.
func (c Client) BeginBrowser(ctx context.Context, page string) (address string, b Browser, err error) {
	if !slices.Contains(c.settings.DashboardURLs, page) {
		return "", b, object.Errorf(object.KindPermission, "%.200q is not one of the provider's dashboard URLs, so no browser is sent back there", page)
	}
	m, err := c.current(ctx)
	if err != nil {
		return "", b, err
	}
	if err := control.CheckProviderURL("authorization endpoint", m.endpoint.AuthURL); err != nil {
		return "", b, unreachable(err)
	}
	b = Browser{Page: page, State: oauth2.GenerateVerifier(), Nonce: oauth2.GenerateVerifier(), Verifier: oauth2.GenerateVerifier()}
	config := c.config(m)
	config.RedirectURL = page
	return config.AuthCodeURL(b.State, oidc.Nonce(b.Nonce), oauth2.S256ChallengeOption(b.Verifier)), b, nil
}

// FinishBrowser redeems the authorization response that a browser has brought back.
func (c Client) FinishBrowser(ctx context.Context, b Browser, response url.Values) (*Token, error) {
	if subtle.ConstantTimeCompare([]byte(response.Get("state")), []byte(b.State)) != 1 {
		return nil, object.Errorf(object.KindUnauthenticated, "the state is not that of the sign-in which this browser began last")
	}
	m, err := c.current(ctx)
	switch issuer := response.Get("iss"); {
	case err != nil:
		return nil, err
	case issuer != c.issuer && (issuer != "" || m.NamesIssuers):
		return nil, object.Errorf(object.KindUnauthenticated, "the response comes from the issuer %.200q, not from %s", issuer, c.issuer)
	case response.Has("error"):
		return nil, refusal(response.Get("error"), response.Get("error_description"))
	}
	g, err := c.redeem(ctx, "authorization_code", "code", response.Get("code"), url.Values{"redirect_uri": {b.Page}, "code_verifier": {b.Verifier}})
	if err != nil {
		return nil, err
	}
	if subtle.ConstantTimeCompare([]byte(g.nonce), []byte(b.Nonce)) != 1 {
		return nil, invalidToken("its nonce is not that of this sign-in")
	}
	return g.Token, nil
}

// BeginDevice begins a device flow. The response's DeviceCode is in the returned state, too.
func (c Client) BeginDevice(ctx context.Context) (*oauth2.DeviceAuthResponse, Device, error) {
	m, err := c.current(ctx)
	if err != nil {
		return nil, Device{}, err
	}
	if c.settings.ClientID == "" || m.endpoint.DeviceAuthURL == "" {
		return nil, Device{}, object.Errorf(object.KindInvalid, "the provider has no client ID, or does not offer the device flow")
	}
	config := c.config(m)
	if m.Scopes == nil || slices.Contains(m.Scopes, oidc.ScopeOfflineAccess) {
		config = c.config(m, oidc.ScopeOfflineAccess)
	}
	d := Device{Verifier: oauth2.GenerateVerifier()}
	options, transport := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(d.Verifier)}, c.transport
	if c.authStyle(m) == oauth2.AuthStyleInHeader { // DeviceAuth does not authenticate the client
		transport = basicAuth{transport, c.settings}
	} else if c.settings.ClientSecret != "" {
		options = append(options, oauth2.SetAuthURLParam("client_secret", c.settings.ClientSecret))
	}
	var resp *oauth2.DeviceAuthResponse
	err = c.exchange(ctx, transport, "", func(ctx context.Context) (err error) {
		if resp, err = config.DeviceAuth(ctx, options...); err == nil && (resp.DeviceCode == "" || resp.Expiry.IsZero()) {
			err = errors.New("its device authorization lacks the code or the expiry")
		}
		return err
	})
	if err != nil {
		return nil, Device{}, err
	}
	d.Code = resp.DeviceCode
	return resp, d, nil
}

// PollDevice asks once whether the user has finished a device flow.
func (c Client) PollDevice(ctx context.Context, d Device) (Grant, error) {
	return c.redeem(ctx, "urn:ietf:params:oauth:grant-type:device_code", "device_code", d.Code, url.Values{"code_verifier": {d.Verifier}})
}

// Refresh redeems a refresh token. The grant has the same one unless the provider has replaced it.
func (c Client) Refresh(ctx context.Context, token string) (Grant, error) {
	return c.redeem(ctx, "refresh_token", "refresh_token", token, url.Values{})
}

// redeem sends one request to the token endpoint, and verifies the ID token in the response.
func (c Client) redeem(ctx context.Context, grantType, name, secret string, params url.Values) (g Grant, _ error) {
	m, err := c.current(ctx)
	if err != nil {
		return g, err
	}
	params.Set("grant_type", grantType)
	params.Set(name, secret)
	config := clientcredentials.Config{ClientID: c.settings.ClientID, ClientSecret: c.settings.ClientSecret, TokenURL: m.endpoint.TokenURL,
		AuthStyle: c.authStyle(m), EndpointParams: params}
	var resp *oauth2.Token
	if err := c.exchange(ctx, c.transport, secret, func(ctx context.Context) (err error) { resp, err = config.Token(ctx); return err }); err != nil {
		return g, err
	}
	raw, _ := resp.Extra("id_token").(string)
	if raw == "" {
		return g, object.Errorf(object.KindUnauthenticated, "the provider returned no ID token")
	}
	if g.Token, err = c.Verify(ctx, raw); err != nil {
		return Grant{}, err
	}
	// OpenID Connect Core, section 3.1.3.7
	foreign := func(audience string) bool { return !c.accepts(audience) }
	party := g.Values("azp")
	if !slices.Contains(g.audiences, c.settings.ClientID) || slices.ContainsFunc(g.audiences, foreign) || len(party) > 0 && party[0] != c.settings.ClientID {
		return Grant{}, invalidToken("its audience %.200q is not this cluster's client alone", strings.Join(g.audiences, " "))
	}
	g.Refresh = resp.RefreshToken
	return g, nil
}

// exchange runs one request to an endpoint. Its error never shows the client's secret or another.
func (c Client) exchange(ctx context.Context, transport http.RoundTripper, secret string, do func(context.Context) error) error {
	defer c.waitingForEndpoints.leave()
	if err := c.waitingForEndpoints.enter(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(oidc.ClientContext(ctx, &http.Client{Transport: transport}), Timeout)
	defer cancel()
	err := do(ctx)
	refused, responded := errors.AsType[*oauth2.RetrieveError](err)
	switch {
	case err == nil:
		return nil
	case !responded:
		return unreachable(err)
	case refused.ErrorCode == ErrPending.Error():
		return ErrPending
	case refused.ErrorCode == ErrSlowDown.Error():
		return ErrSlowDown
	case refused.ErrorCode == "" || refused.Response.StatusCode >= 500 || refused.Response.StatusCode == http.StatusTooManyRequests:
		return unreachable(errors.New("it responded " + refused.Response.Status))
	}
	description := refused.ErrorDescription
	for _, hidden := range []string{secret, c.settings.ClientSecret} {
		if hidden != "" {
			description = strings.ReplaceAll(description, hidden, "…")
		}
	}
	return refusal(refused.ErrorCode, description)
}

func refusal(code, description string) error {
	return object.Errorf(object.KindUnauthenticated, "the identity provider refused with %.40q: %.200q", code, description)
}

// authStyle is HTTP Basic, which is the default of OpenID Connect, if there is a secret to send.
func (c Client) authStyle(m *metadata) oauth2.AuthStyle {
	if c.settings.ClientSecret != "" && (m.AuthMethods == nil || slices.Contains(m.AuthMethods, "client_secret_basic")) {
		return oauth2.AuthStyleInHeader
	}
	return oauth2.AuthStyleInParams
}

// basicAuth authenticates the client as in RFC 6749, section 2.3.1.
type basicAuth struct {
	http.RoundTripper
	client *control.ProviderSettings
}

func (b basicAuth) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.SetBasicAuth(url.QueryEscape(b.client.ClientID), url.QueryEscape(b.client.ClientSecret))
	return b.RoundTripper.RoundTrip(r)
}
