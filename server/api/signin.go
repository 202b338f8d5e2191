package api

import (
	"context"
	"net/url"
	"strings"
	"time"
)

// SessionTokenPrefix begins the session token of temporary credentials. No access key has a tilde.
const SessionTokenPrefix = "bds1~"

// IsSessionToken reports whether a string looks like a session token. It does not verify it.
func IsSessionToken(s string) bool { return strings.HasPrefix(s, SessionTokenPrefix) }

// Session is a set of temporary credentials, and the response to POST /login/session.
type Session struct {
	// Pending says that a device flow has not ended, and then there is nothing else but SlowDown.
	Pending  bool `json:"pending,omitempty"`
	SlowDown bool `json:"slow_down,omitempty"` // poll 5 s less often from now on

	User      string    `json:"user,omitempty"`
	Person    string    `json:"person,omitempty"`
	AccessKey string    `json:"access_key,omitempty"`
	SecretKey string    `json:"secret_key,omitempty"`
	Token     string    `json:"session_token,omitempty"`
	Expires   time.Time `json:"expires,omitzero"`
	ExpiresIn float64   `json:"expires_in,omitempty"` // seconds, for a client whose clock differs
	// Renewal gets the next session. It is a secret, and the provider may accept it only once.
	Renewal string `json:"renewal,omitempty"`
}

// Credentials returns the credentials for REST, in which the session token replaces the access key.
func (s Session) Credentials() Credentials {
	return Credentials{AccessKey: s.Token, SecretKey: s.SecretKey}
}

// NewSession is the body of POST /login/session. Exactly one field is set.
type NewSession struct {
	IDToken string `json:"id_token,omitempty"`
	Device  string `json:"device,omitempty"`  // of a DeviceLogin
	Renewal string `json:"renewal,omitempty"` // of a Session
}

// LoginProviders is the response to GET /login/providers. It lists those at which people can sign
// in.
type LoginProviders struct {
	Providers []LoginProvider `json:"providers"` // by name
}

// LoginProvider is the public description of a provider.
type LoginProvider struct {
	Name      string `json:"name"`
	Dashboard bool   `json:"dashboard"` // it has a dashboard URL
}

// NewDeviceLogin is the body of POST /login/device.
type NewDeviceLogin struct {
	Provider string `json:"provider"`
	// NoOfflineAccess leaves out the scope offline_access, unless the provider's settings name it.
	NoOfflineAccess bool `json:"no_offline_access,omitempty"`
}

// DeviceLogin is a device flow that has begun (RFC 8628).
type DeviceLogin struct {
	UserCode    string `json:"user_code"`
	URL         string `json:"url"`
	CompleteURL string `json:"complete_url,omitempty"` // includes the code
	Interval    int64  `json:"interval"`               // seconds between polls
	ExpiresIn   int64  `json:"expires_in"`             // seconds
	Device      string `json:"device"`                 // for NewSession; a secret
}

// NewBrowserLogin is the body of POST /login/browser.
type NewBrowserLogin struct {
	Provider string `json:"provider"`
	Page     string `json:"page"` // one of the provider's dashboard URLs
}

// BrowserLogin is the response to POST /login/browser.
type BrowserLogin struct {
	URL string `json:"url"`
}

// BrowserReturn is the body of POST /login/browser/finish.
type BrowserReturn struct {
	Query string `json:"query"` // with which the provider sent the browser back
}

// ProviderSettings is the body of PUT /providers/NAME.
type ProviderSettings struct {
	Issuer        string   `json:"issuer"`
	ClientID      string   `json:"client_id,omitempty"`
	ClientSecret  string   `json:"client_secret,omitempty"` // never returned
	Audiences     []string `json:"audiences,omitempty"`     // accepted besides ClientID
	Scopes        []string `json:"scopes,omitempty"`        // requested besides openid
	DashboardURLs []string `json:"dashboard_urls,omitempty"`
	CA            string   `json:"ca,omitempty"`                  // PEM
	MaxSession    int64    `json:"max_session_seconds,omitempty"` // 0: 12 hours
}

// Providers is the response to GET /providers.
type Providers struct {
	Providers []Provider `json:"providers"` // by name
}

// Provider is an OpenID Connect provider, without its client secret.
type Provider struct {
	Name      string           `json:"name"`
	Settings  ProviderSettings `json:"settings"`
	HasSecret bool             `json:"has_client_secret"`
	Rules     []Rule           `json:"rules"`
	Limits    []StoredLimits   `json:"limits,omitempty"` // of its rules
}

// Rule gives a role in a bucket to the identities whose tokens have all of some claims.
type Rule struct {
	Claims map[string]string `json:"claims"` // a value that ends in * is a prefix
	Bucket Name              `json:"bucket"` // or AllBuckets
	Role   string            `json:"role"`   // read, write, owner; none removes the rule
	// Arrived marks a rule of the other site in a provider that is this site's own. It travels, and
	// stands beside an own rule. Without it, the role none removes both.
	Arrived bool `json:"arrived,omitempty"`
}

// TokenToExplain is the body of POST /providers/explain.
type TokenToExplain struct {
	IDToken string `json:"id_token"`
}

// Explanation says what an ID token would get, and why.
type Explanation struct {
	Refusal  string        `json:"refusal,omitempty"` // "": it would get credentials
	Provider string        `json:"provider,omitempty"`
	User     string        `json:"user,omitempty"`
	Person   string        `json:"person,omitempty"`
	Expires  time.Time     `json:"expires,omitzero"` // of the token
	Rules    []RuleOutcome `json:"rules"`
	Grants   []Grant       `json:"grants"`
}

// RuleOutcome says whether a token matches a rule.
type RuleOutcome struct {
	Rule    Rule   `json:"rule"`
	Matches bool   `json:"matches"`
	Reason  string `json:"reason,omitempty"` // why not
}

// LoginProviders lists the providers at which people can sign in. It needs no credentials.
func (c *Client) LoginProviders(ctx context.Context) (p LoginProviders, err error) {
	return p, c.doJSON(ctx, &call{op: "providers", method: "GET", path: "/login/providers"}, &p)
}

// BeginDeviceLogin begins a device flow, which SignIn polls. It needs no credentials. If a poll fails
// with KindNotSupported, the user may not have offline access: begin again with BeginOnlineDeviceLogin.
func (c *Client) BeginDeviceLogin(ctx context.Context, provider string) (d DeviceLogin, err error) {
	return d, c.askProvider(ctx, "sign in", "/login/device", NewDeviceLogin{Provider: provider}, &d)
}

// BeginOnlineDeviceLogin is BeginDeviceLogin without the scope offline_access.
func (c *Client) BeginOnlineDeviceLogin(ctx context.Context, provider string) (d DeviceLogin, err error) {
	return d, c.askProvider(ctx, "sign in", "/login/device", NewDeviceLogin{Provider: provider, NoOfflineAccess: true}, &d)
}

// SignIn returns temporary credentials. It needs no credentials.
func (c *Client) SignIn(ctx context.Context, proof NewSession) (s Session, err error) {
	return s, c.askProvider(ctx, "sign in", "/login/session", proof, &s)
}

// ExplainToken says what an ID token would get.
func (c *Client) ExplainToken(ctx context.Context, token string) (e Explanation, err error) {
	return e, c.askProvider(ctx, "explain", "/providers/explain", TokenToExplain{token}, &e)
}

// askProvider sends a request for which the node waits for a provider. It is slow, because another
// attempt would spend a refresh token twice.
func (c *Client) askProvider(ctx context.Context, op, path string, in, out any) error {
	k, err := (&call{op: op, method: "POST", path: path, slow: true}).withJSON(in)
	if err != nil {
		return err
	}
	return c.doJSON(ctx, k, out)
}

// Providers lists the identity providers and their rules.
func (c *Client) Providers(ctx context.Context) (p Providers, err error) {
	return p, c.doJSON(ctx, &call{op: "providers", method: "GET", path: "/providers"}, &p)
}

// SetProvider adds a provider, or replaces all of it but its rules.
func (c *Client) SetProvider(ctx context.Context, name string, s ProviderSettings) error {
	return c.change(ctx, &call{op: "set provider", method: "PUT", path: providerPath(name), slow: true}, s)
}

// RemoveProvider removes a provider with its rules, and ends its sessions.
func (c *Client) RemoveProvider(ctx context.Context, name string) error {
	return c.change(ctx, &call{op: "remove provider", method: "DELETE", path: providerPath(name)}, nil)
}

// SetRule adds, changes or removes the provider's rule with these claims and this bucket.
func (c *Client) SetRule(ctx context.Context, provider string, r Rule) error {
	return c.change(ctx, &call{op: "set rule", method: "PUT", path: providerPath(provider) + "/rules"}, r)
}

// RevokeSessions ends all temporary credentials and logins of a local or federated user.
func (c *Client) RevokeSessions(ctx context.Context, user string) error {
	return c.change(ctx, &call{op: "revoke sessions", method: "DELETE", path: "/users/" + url.PathEscape(user) + "/sessions"}, nil)
}

// RevokeAllSessions ends the temporary credentials of all users, by replacing the secret behind them.
func (c *Client) RevokeAllSessions(ctx context.Context) error {
	return c.change(ctx, &call{op: "revoke sessions", method: "DELETE", path: "/sessions"}, nil)
}

func providerPath(name string) string { return "/providers/" + EscapeKey(name) }
