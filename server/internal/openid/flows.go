package openid

import (
	"context"
	"crypto/subtle"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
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
	Scope    string `cbor:"3,keyasint,omitempty"` // as requested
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
func (c Client) FinishBrowser(ctx context.Context, b Browser, response url.Values) (g Grant, _ error) {
	if subtle.ConstantTimeCompare([]byte(response.Get("state")), []byte(b.State)) != 1 {
		return g, object.Errorf(object.KindUnauthenticated, "the state is not that of the sign-in which this browser began last")
	}
	m, err := c.current(ctx)
	switch issuer := response.Get("iss"); {
	case err != nil:
		return g, err
	case issuer != c.issuer && (issuer != "" || m.NamesIssuers):
		return g, object.Errorf(object.KindUnauthenticated, "the response comes from the issuer %.200q, not from %s", issuer, c.issuer)
	case response.Has("error"):
		return g, refusal(response.Get("error"), response.Get("error_description"))
	}
	resp, err := c.redeem(ctx, "authorization_code", "code", response.Get("code"), url.Values{"redirect_uri": {b.Page}, "code_verifier": {b.Verifier}})
	if err == nil {
		g, err = c.grantOf(ctx, resp)
	}
	if err == nil && subtle.ConstantTimeCompare([]byte(g.nonce), []byte(b.Nonce)) != 1 {
		return Grant{}, invalidToken("its nonce is not that of this sign-in")
	}
	return g, err
}

// BeginDevice begins a device flow. The response's DeviceCode is in the returned state, too. With
// offline it asks for the scope offline_access, without which most providers give no refresh token,
// unless the provider refuses that.
func (c Client) BeginDevice(ctx context.Context, offline bool) (*oauth2.DeviceAuthResponse, Device, error) {
	m, err := c.current(ctx)
	if err != nil {
		return nil, Device{}, err
	}
	if c.settings.ClientID == "" || m.endpoint.DeviceAuthURL == "" {
		return nil, Device{}, object.Errorf(object.KindInvalid, "the provider has no client ID, or does not offer the device flow")
	}
	config := c.config(m)
	if offline && (m.Scopes == nil || slices.Contains(m.Scopes, oidc.ScopeOfflineAccess)) {
		config = c.config(m, oidc.ScopeOfflineAccess)
	}
	d := Device{Verifier: oauth2.GenerateVerifier(), Scope: strings.Join(config.Scopes, " ")}
	var resp *oauth2.DeviceAuthResponse
	// The form comes first, because Dex reads nothing else here, and says so only to the browser.
	// Hydra wants the client's ID beside HTTP Basic, and Okta refuses it there.
	_, err = c.exchange(ctx, []authMethod{inForm, inHeaderWithID, inHeader}, "", func(ctx context.Context) (err error) {
		resp, err = config.DeviceAuth(ctx, oauth2.S256ChallengeOption(d.Verifier))
		if err == nil && (resp.DeviceCode == "" || resp.Expiry.IsZero()) {
			err = errors.New("its device authorization lacks the code or the expiry")
		}
		return err
	})
	if c.refusesOffline(d, err) {
		return c.BeginDevice(ctx, false)
	}
	if err != nil {
		return nil, Device{}, err
	}
	d.Code = resp.DeviceCode
	return resp, d, nil
}

// refusesOffline reports whether a flow may have failed for offline_access, which the provider's
// settings do not name. Keycloak's code for a user without that role is not_allowed.
func (c Client) refusesOffline(d Device, err error) bool {
	return isRefusal(err, "invalid_scope", "not_allowed") &&
		slices.Contains(strings.Fields(d.Scope), oidc.ScopeOfflineAccess) && !slices.Contains(c.settings.Scopes, oidc.ScopeOfflineAccess)
}

// PollDevice asks once whether the user has finished a device flow. KindNotSupported: a flow without
// offline_access may succeed.
func (c Client) PollDevice(ctx context.Context, d Device) (Grant, error) {
	resp, err := c.redeem(ctx, "urn:ietf:params:oauth:grant-type:device_code", "device_code", d.Code, url.Values{"code_verifier": {d.Verifier}})
	if c.refusesOffline(d, err) {
		return Grant{}, object.Errorf(object.KindNotSupported, "sign in without the scope offline_access: %v", err)
	}
	if err != nil {
		return Grant{}, err
	}
	g, err := c.grantOf(ctx, resp)
	g.Scope = grantedScope(resp, d.Scope)
	return g, err
}
