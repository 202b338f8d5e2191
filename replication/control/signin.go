package control

import (
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bounds of providers and their sessions.
const (
	MaxProviders       = 256 // including removed ones
	MaxRulesOfProvider = 1024

	ShortestSession = 5 * time.Second
	LongestSession  = 12 * time.Hour

	// SessionSecretSize is the length of Users.SessionSecret, in bytes.
	SessionSecretSize = 32

	maxClaimsOfRule = 8
	maxClaimText    = 255
	maxProviderList = 64
	maxProviderText = 2048
	maxProviderCA   = 64 << 10
)

// Provider is an OpenID Connect provider, key A p. Its name and its issuer belong together for ever,
// because the names of its users begin with its name. So a removed provider leaves a record.
type Provider struct {
	Name     string           `cbor:"-"` // in the key
	Settings ProviderSettings `cbor:"1,keyasint"`
	Rules    []Rule           `cbor:"2,keyasint,omitempty"`
	// Since is the generation at which it was added, or 0 if it is removed.
	Since uint64 `cbor:"3,keyasint,omitempty"`
	// Limits are those of its rules, by Rule.Condition. Since formats.UserLimits.
	Limits map[uint64]Limits `cbor:"4,keyasint,omitempty"`
	// Guest is User.Guest for its users.
	Guest bool `cbor:"-"`
}

// ProviderSettings say where a provider is, and which of its tokens are meant for this cluster.
type ProviderSettings struct {
	Issuer       string `cbor:"1,keyasint"`
	ClientID     string `cbor:"2,keyasint,omitempty"`
	ClientSecret string `cbor:"3,keyasint,omitempty"` // never shown
	// Audiences are accepted besides ClientID.
	Audiences []string `cbor:"4,keyasint,omitempty"`
	// Scopes are requested besides openid.
	Scopes []string `cbor:"5,keyasint,omitempty"`
	// DashboardURLs are the only addresses to which a browser is sent back.
	DashboardURLs []string      `cbor:"6,keyasint,omitempty"`
	CA            string        `cbor:"7,keyasint,omitempty"` // PEM; "": the system's authorities
	MaxSession    time.Duration `cbor:"8,keyasint,omitempty"`
}

// Rule grants a role to the identities whose tokens have all of some claims.
type Rule struct {
	Claims []Claim `cbor:"1,keyasint"` // sorted by name
	Grant  Grant   `cbor:"2,keyasint"`
	// Condition is a digest of Claims, which Apply sets. A session lists the conditions that it met.
	Condition uint64 `cbor:"3,keyasint,omitempty"`
	// Arrived marks a rule of the other site in a provider that is this site's own. It stands beside an
	// own rule with the same claims and bucket. Since formats.Standby.
	Arrived bool `cbor:"4,keyasint,omitempty"`
}

// Claim is a value that a token must have. One that ends in "*" is a prefix.
type Claim struct {
	Name  string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`
}

// Revocation ends the sessions of one user that began before it, key A r.
type Revocation struct {
	Generation uint64 `cbor:"1,keyasint"`
	Time       int64  `cbor:"2,keyasint"` // ns since 1970, by the proposer's clock
}

// CheckProviderName says what is wrong with the name of a provider, as KindInvalid.
func CheckProviderName(name string) error {
	if !fits(name, 1, 32, "-_") {
		return object.Errorf(object.KindInvalid, "the provider's name %q is invalid: use 1 to 32 characters from A-Z a-z 0-9 - _", name)
	}
	return nil
}

// CheckIssuer fails with KindExists if a provider's name or its issuer has ever belonged to another.
func (u *Users) CheckIssuer(name, issuer string) error {
	for _, known := range slices.Sorted(maps.Keys(u.issuers)) {
		if err := checkIssuer(name, issuer, known, u.issuers[known]); err != nil {
			return err
		}
	}
	return nil
}

// FormerProviders returns the issuer of each provider that was removed, by name.
func (u *Users) FormerProviders() map[string]string {
	former := maps.Clone(u.issuers)
	maps.DeleteFunc(former, func(name, _ string) bool { return u.Providers[name] != nil })
	return former
}

func checkIssuer(name, issuer, knownName, knownIssuer string) error {
	switch {
	case name == knownName && issuer != knownIssuer:
		return object.Errorf(object.KindExists, "the name %s belongs to the issuer %s, whose users may own buckets: choose another name", name, knownIssuer)
	case name != knownName && issuer == knownIssuer:
		return object.Errorf(object.KindExists, "the users of the issuer %s have names that begin with %s: use that name", issuer, knownName)
	}
	return nil
}

// CheckClaims says what is wrong with the claims of a rule, as KindInvalid.
func CheckClaims(claims []Claim) error {
	invalid := func(c Claim) bool {
		return c.Name == "" || c.Value == "" || max(len(c.Name), len(c.Value)) > maxClaimText || strings.Contains(c.Value[:len(c.Value)-1], "*")
	}
	if len(claims) == 0 || len(claims) > maxClaimsOfRule || slices.ContainsFunc(claims, invalid) {
		return object.Errorf(object.KindInvalid, "a rule needs 1 to %d claims, whose names and values have 1 to %d bytes; only a value's end may be *", maxClaimsOfRule, maxClaimText)
	}
	return nil
}

// FederatedUser returns the user name of a provider's subject. No local user has a colon.
func FederatedUser(provider, subject string) string { return provider + ":" + url.PathEscape(subject) }

// Validate reports what is wrong with the settings, as KindInvalid.
func (p *ProviderSettings) Validate() error {
	if err := CheckProviderURL("issuer", p.Issuer); err != nil {
		return err
	}
	texts := slices.Concat([]string{p.Issuer, p.ClientID, p.ClientSecret}, p.Audiences, p.Scopes, p.DashboardURLs)
	switch {
	case strings.Contains(p.Issuer, "?"):
		return object.Errorf(object.KindInvalid, "the issuer must not have a query")
	case p.ClientID == "" && len(p.Audiences) == 0:
		return object.Errorf(object.KindInvalid, "a provider needs a client ID or an audience, or tokens for any other service would be accepted")
	case p.ClientID == "" && (p.ClientSecret != "" || len(p.Scopes)+len(p.DashboardURLs) > 0):
		return object.Errorf(object.KindInvalid, "a client secret, scopes and dashboard URLs need a client ID")
	case slices.Contains(p.Audiences, ""), slices.ContainsFunc(p.Scopes, func(s string) bool { return s == "" || strings.Contains(s, " ") }):
		return object.Errorf(object.KindInvalid, "an audience or a scope is empty, or a scope has a space")
	case max(len(p.Audiences), len(p.Scopes), len(p.DashboardURLs)) > maxProviderList, len(p.CA) > maxProviderCA,
		slices.ContainsFunc(texts, func(s string) bool { return len(s) > maxProviderText }):
		return object.Errorf(object.KindInvalid, "a provider has up to %d audiences, scopes and dashboard URLs of %d bytes each, and %d bytes of certificates",
			maxProviderList, maxProviderText, maxProviderCA)
	case p.MaxSession < ShortestSession || p.MaxSession > LongestSession:
		return object.Errorf(object.KindInvalid, "the longest session is %v: give %v to %v", p.MaxSession, ShortestSession, LongestSession)
	}
	for _, page := range p.DashboardURLs {
		if err := CheckProviderURL("dashboard URL", page); err != nil {
			return err
		}
		if !strings.HasSuffix(page, "/") || strings.Contains(page, "?") {
			return object.Errorf(object.KindInvalid, "the dashboard URL %q must end in a slash and have no query, as the browser shows it", page)
		}
	}
	return nil
}

// CheckProviderURL refuses an address to which codes and tokens would travel in the clear.
func CheckProviderURL(what, address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.Contains(address, "#") { // the error would show a password
		return object.Errorf(object.KindInvalid, "the %s is not a URL such as https://HOST/PATH, without a user or a fragment", what)
	}
	ip, _ := netip.ParseAddr(u.Hostname()) // the zero address is not loopback
	if u.Scheme != "https" && (u.Scheme != "http" || u.Hostname() != "localhost" && !ip.IsLoopback()) {
		return object.Errorf(object.KindInvalid, "the %s %.200q must use https; only loopback may use http", what, address)
	}
	return nil
}

// loadSignIn adds the providers, the revocations and the secret to the users.
func (u *Users) loadSignIn(r Reader) error {
	u.Providers, u.Revoked, u.issuers = map[string]*Provider{}, map[string]Revocation{}, map[string]string{}
	return r.Ascend([]byte{keyAccess, accessProvider}, []byte{keyAccess, accessSecret + 1}, func(k, v []byte) (bool, error) {
		switch name := string(k[2:]); k[1] {
		case accessProvider:
			p, err := decodeProvider(name, v)
			u.issuers[name] = p.Settings.Issuer
			if err == nil && p.Since != 0 {
				u.Providers[name] = p
			}
			return true, err
		case accessRevoked:
			var revoked Revocation
			err := decode("revocation", v, &revoked)
			u.Revoked[name] = revoked
			return true, err
		case accessSecret:
			return true, decode("secret of sessions", v, &u.SessionSecret)
		}
		return true, nil
	})
}

func decodeProvider(name string, b []byte) (*Provider, error) {
	p := &Provider{Name: name}
	return p, decode("provider", b, p)
}
