package openid

import (
	"cmp"
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// MaxToken is the longest ID token, in bytes, as in Amazon's STS.
	MaxToken = 20_000

	maxSubject = 255 // OpenID Connect Core, section 2
	maxPerson  = 128
	clockSkew  = 5 * time.Minute
)

// The refusals of a token, which stand in the chain of an *object.Error.
var (
	ErrInvalid = errors.New("the ID token is not valid")
	ErrExpired = errors.New("the ID token has expired")
)

// algorithms are the asymmetric ones. With a symmetric one, anyone who can verify can also sign.
func algorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
		jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}
}

func invalidToken(format string, args ...any) error {
	return object.Errorf(object.KindUnauthenticated, "%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Token is a verified ID token. It is not safe for concurrent use.
type Token struct {
	Subject  string
	Audience string // the one that was accepted
	IssuedAt time.Time
	Expires  time.Time

	audiences []string
	nonce     string
	claims    map[string]json.RawMessage
	values    map[string][]string // of the claims that were looked up
}

// parse reads a token without verifying it.
func parse(raw string) (*jwt.JSONWebToken, error) {
	if len(raw) > MaxToken {
		return nil, object.Errorf(object.KindTooLarge, "the ID token has %d bytes; up to %d are allowed", len(raw), MaxToken)
	}
	t, err := jwt.ParseSigned(raw, algorithms())
	if wrong, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, invalidToken("its algorithm %.20q is not one of %v", wrong.Got, algorithms())
	}
	if err != nil {
		return nil, invalidToken("it is not a signed JSON Web Token")
	}
	return t, nil
}

// IssuerOf returns the issuer that a token names. It serves only to choose who verifies the token.
func IssuerOf(raw string) (string, error) {
	t, err := parse(raw)
	if err != nil {
		return "", err
	}
	var claims struct {
		Issuer string `json:"iss"`
	}
	if t.UnsafeClaimsWithoutVerification(&claims) != nil {
		return "", invalidToken("its claims are malformed")
	}
	return claims.Issuer, nil
}

// Verify checks a token that a client presents. KindUnauthenticated: it is refused. KindUnavailable:
// the provider's keys cannot be fetched.
func (c Client) Verify(ctx context.Context, raw string) (*Token, error) {
	unverified, err := parse(raw)
	if err != nil {
		return nil, err
	}
	keys, config := &keySet{remote: c.remote, header: unverified.Headers[0]}, &oidc.Config{Now: c.now, SkipClientIDCheck: true} // see checkAudience
	config.SupportedSigningAlgs = []string{keys.header.Algorithm}
	id, err := oidc.NewVerifier(c.issuer, keys, config).Verify(ctx, raw)
	if expired, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		return nil, object.Errorf(object.KindUnauthenticated, "%w: it was valid until %s", ErrExpired, expired.Expiry.UTC().Format(time.RFC3339))
	}
	if err != nil {
		return nil, cmp.Or(keys.failure, invalidToken("%.300s", err.Error()))
	}
	t := &Token{Subject: id.Subject, IssuedAt: id.IssuedAt, Expires: id.Expiry, audiences: id.Audience, nonce: id.Nonce, values: map[string][]string{}}
	switch {
	case id.Claims(&t.claims) != nil:
		return nil, invalidToken("its claims are malformed")
	case t.Subject == "" || len(t.Subject) > maxSubject:
		return nil, invalidToken("its subject must have 1 to %d bytes", maxSubject)
	case t.IssuedAt.IsZero() || t.IssuedAt.Sub(c.now()) > clockSkew:
		return nil, invalidToken("its time of issue is missing or in the future")
	case t.claims["events"] != nil:
		return nil, invalidToken("it reports an event, such as a logout")
	}
	return t, c.checkAudience(t)
}

func (c Client) accepts(audience string) bool {
	return audience != "" && (audience == c.settings.ClientID || slices.Contains(c.settings.Audiences, audience))
}

func (c Client) checkAudience(t *Token) error {
	i := slices.IndexFunc(t.audiences, c.accepts)
	if i < 0 {
		return invalidToken("its audience %.200q is not this cluster", strings.Join(t.audiences, " "))
	}
	if party := t.Values("azp"); len(t.audiences) > 1 && len(party) > 0 && !c.accepts(party[0]) {
		return invalidToken("it has several audiences, and was issued to the client %.100q", party[0])
	}
	t.Audience = t.audiences[i]
	return nil
}

// keySet verifies one token's signature, and fetches the keys again if none fits.
type keySet struct {
	*remote
	header  jose.Header
	failure error // the verifier keeps only an error's text
}

func (s *keySet) VerifySignature(ctx context.Context, raw string) (payload []byte, err error) {
	defer func() { s.failure = err }()
	arrived := time.Now()
	m, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	if payload, err = s.verifyWith(ctx, m, raw); err == nil {
		return payload, nil
	}
	if m, err = s.since(ctx, arrived); err != nil {
		return nil, err
	}
	return s.verifyWith(ctx, m, raw)
}

func (s *keySet) verifyWith(ctx context.Context, m *metadata, raw string) ([]byte, error) {
	var candidates []crypto.PublicKey
	for _, k := range m.keys {
		if (s.header.KeyID == "" || k.KeyID == s.header.KeyID) && (k.Algorithm == "" || k.Algorithm == s.header.Algorithm) {
			candidates = append(candidates, k.Key)
		}
	}
	if len(candidates) == 0 {
		return nil, invalidToken("the provider publishes no signing key %.100q for the algorithm %s", s.header.KeyID, s.header.Algorithm)
	}
	payload, err := (&oidc.StaticKeySet{PublicKeys: candidates}).VerifySignature(ctx, raw)
	if err != nil {
		return nil, invalidToken("its signature is wrong")
	}
	return payload, nil
}

// Values returns a claim's value, or the elements of its list, as text. Dots in the name lead into
// objects. An email address counts only if the provider has verified it.
func (t *Token) Values(name string) []string {
	values, known := t.values[name]
	if !known && (name != "email" || slices.Equal(t.Values("email_verified"), []string{"true"})) {
		values = textsOf(lookup(t.claims, name))
		t.values[name] = values
	}
	return values
}

// Has reports whether the token has a claim, with whatever value.
func (t *Token) Has(name string) bool { return lookup(t.claims, name) != nil }

// lookup finds a nested claim. A name may itself have dots, as "kubernetes.io" does.
func lookup(claims map[string]json.RawMessage, name string) json.RawMessage {
	if value, found := claims[name]; found {
		return value
	}
	for i := range len(name) {
		var inner map[string]json.RawMessage
		if name[i] == '.' && json.Unmarshal(claims[name[:i]], &inner) == nil {
			if value := lookup(inner, name[i+1:]); value != nil {
				return value
			}
		}
	}
	return nil
}

func textsOf(value json.RawMessage) (texts []string) {
	var list []json.RawMessage
	if json.Unmarshal(value, &list) != nil {
		list = []json.RawMessage{value}
	}
	for _, element := range list {
		var text string
		switch {
		case len(element) == 0 || strings.ContainsRune("n[{", rune(element[0])): // absent, null or nested
		case json.Unmarshal(element, &text) == nil:
			texts = append(texts, text)
		default: // a number or a truth value
			texts = append(texts, string(element))
		}
	}
	return texts
}

// Person returns a name for people to read, or "". Users can often choose it, so it proves nothing.
func (t *Token) Person() string {
	for _, claim := range []string{"preferred_username", "email", "name", "kubernetes.io.pod.name"} {
		if names := textsOf(lookup(t.claims, claim)); len(names) > 0 && names[0] != "" {
			return strings.ToValidUTF8(names[0][:min(len(names[0]), maxPerson)], "")
		}
	}
	return ""
}
