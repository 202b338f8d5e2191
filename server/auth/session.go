package auth

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/seal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	forSessions = seal.Purpose("session")
	// maxOpened bounds the sessions that a node keeps decrypted.
	maxOpened = 4096
	// MaxPolicyBytes bounds the session policies of a session and its parents together, and with them
	// the token, which must fit into a proxy's 8 KiB for a header.
	MaxPolicyBytes = 3072
)

// Errors of sessions, which stand in the chain of an *object.Error.
var (
	ErrExpired       = errors.New("the temporary credentials have expired: sign in again")
	ErrPolicyTooLong = errors.New("the session policies are too long")
)

// Terms are the content of a session token. The field numbers are a format: see docs/develop/format.md.
type Terms struct {
	AccessKey string `cbor:"1,keyasint"`
	Secret    string `cbor:"2,keyasint"`
	User      string `cbor:"3,keyasint"`
	Expires   int64  `cbor:"4,keyasint"` // seconds since 1970
	// Generation is that of the users who admitted the session. A later revocation ends it.
	Generation uint64   `cbor:"5,keyasint"`
	Name       string   `cbor:"6,keyasint,omitempty"` // chosen by the client
	Policies   []string `cbor:"7,keyasint,omitempty"`

	// A local user's session ends with the access key that began it.
	Parent       string `cbor:"8,keyasint,omitempty"`
	ParentDigest []byte `cbor:"9,keyasint,omitempty"`

	// A federated user has the roles of the provider's rules whose conditions its token met.
	Provider   string   `cbor:"10,keyasint,omitempty"`
	Conditions []uint64 `cbor:"11,keyasint,omitempty"`
	Person     string   `cbor:"12,keyasint,omitempty"` // for people to read; it decides nothing

	// Era, unless 0, is that of the doubted date by which the session was issued. It ends with that.
	Era int64 `cbor:"13,keyasint,omitempty"`
}

// Session is a set of temporary credentials. It does not change, and is safe for concurrent use.
type Session struct {
	Terms
	token    string
	sealedBy []byte           // the cluster's session secret
	clock    func() time.Time // nil: time.Now
	limits   policy.Limits
	resolved atomic.Pointer[resolution]
}

// resolution is a session's user, or why the session has ended, as of one generation of the users.
type resolution struct {
	generation uint64
	user       *control.User
	limits     control.EffectiveLimits
	err        error
}

// Token is the session token, which stands for the session's access key wherever one is accepted.
func (s *Session) Token() string { return s.token }

// End is when the session expires.
func (s *Session) End() time.Time { return time.Unix(s.Expires, 0).UTC() }

// Left is the time until the session expires.
func (s *Session) Left() time.Duration { return s.End().Sub(s.now()) }

func (s *Session) now() time.Time {
	if s.clock == nil {
		return time.Now()
	}
	return s.clock()
}

// Role is the name in the role ARN of the identity's sessions.
func (who Identity) Role() string {
	name, _, _ := strings.Cut(who.User, ":")
	return name
}

func (s *Session) key() Key { return Key{ID: s.token, Secret: s.Secret, User: s.User, Session: s} }

// Within shortens the life of something that is made with a key to the whole seconds that the key has left.
func (k Key) Within(life time.Duration) time.Duration {
	if k.Session == nil {
		return life
	}
	return max(0, min(life, k.Session.Left().Truncate(time.Second)))
}

// limits are the caller's session policies.
func (who Identity) limits() policy.Limits {
	if who.Session == nil {
		return nil
	}
	return who.Session.limits
}

// userOf returns the caller's grants, or nil if it has none. It fails if its session has been ended.
func userOf(users *control.Users, who Identity) (*control.User, error) {
	if who.Session == nil {
		return users.ByName[who.User], nil
	}
	return who.Session.user(users)
}

func (s *Session) user(users *control.Users) (*control.User, error) {
	r := s.resolution(users)
	return r.user, r.err
}

func (s *Session) resolution(users *control.Users) *resolution {
	r := s.resolved.Load()
	if r == nil || r.generation != users.Generation {
		r = &resolution{generation: users.Generation}
		r.user, r.err = s.resolve(users)
		if r.err == nil {
			r.limits = users.LimitsOf(r.user, s.Conditions)
		} else { // its transfers may still be running
			r.limits = users.LimitsOf(s.formerUser(users), s.Conditions)
		}
		s.resolved.Store(r)
	}
	return r
}

// formerUser returns the user of a session that has ended, or nil. It serves only to find limits.
func (s *Session) formerUser(users *control.Users) *control.User {
	if p := users.Providers[s.Provider]; p != nil {
		return &control.User{Name: s.User, Grants: GrantsOf(p, s.Conditions)}
	}
	return users.ByName[s.User]
}

func (s *Session) resolve(users *control.Users) (*control.User, error) {
	if err := CheckRevoked(users, s.User, s.Provider, s.Generation); err != nil {
		return nil, err
	}
	if !bytes.Equal(s.sealedBy, users.SessionSecret) { // a node caches the sessions that it has opened
		return nil, object.Errorf(object.KindUnauthenticated, "an administrator has revoked all sessions: sign in again")
	}
	if s.Provider != "" {
		u := s.federatedUser(users)
		if len(u.Grants) == 0 {
			return nil, object.Errorf(object.KindUnauthenticated, "provider %s no longer has a rule for %s", s.Provider, s.User)
		}
		return u, nil
	}
	k, u, found := users.Key(s.Parent)
	switch {
	case !found || u.Name != s.User || !bytes.Equal(digestOf(k.Secret), s.ParentDigest):
		return nil, object.Errorf(object.KindUnauthenticated, "the access key that began this session has been removed")
	case u.Name == control.RootUser: // under a session policy, root is not Identity.Root
		return &control.User{Name: u.Name, Grants: []control.Grant{{Bucket: object.RootInode, Role: control.RoleOwner}}}, nil
	}
	return u, nil
}

// federatedUser returns the user with the roles of its provider's rules. At a site that stands by, it is
// a guest if one of those rules travels.
func (s *Session) federatedUser(users *control.Users) *control.User {
	p := users.Providers[s.Provider]
	u := &control.User{Name: s.User, Grants: GrantsOf(p, s.Conditions)}
	if users.Standby == 0 {
		return u
	}
	var granted control.Provider
	for _, r := range p.Rules {
		travels := p.Guest || r.Arrived
		if !travels || r.Grant.Standby == users.Standby {
			granted.Rules = append(granted.Rules, r)
		}
		u.Guest = u.Guest || travels && slices.Contains(s.Conditions, r.Condition)
	}
	u.Granted = GrantsOf(&granted, s.Conditions)
	return u
}

func digestOf(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:16]
}

// CheckRevoked fails with KindUnauthenticated if what a user began at a generation has been ended.
// provider is "" for a local user.
func CheckRevoked(users *control.Users, user, provider string, generation uint64) error {
	switch p := users.Providers[provider]; {
	case generation > users.Generation:
		return object.Errorf(object.KindUnauthenticated, "the session is newer than the cluster's users, which have been restored: sign in again")
	case users.Revoked[user].Generation > generation:
		return object.Errorf(object.KindUnauthenticated, "an administrator has revoked the sessions of %s: sign in again", user)
	case provider != "" && (p == nil || p.Since > generation):
		return object.Errorf(object.KindUnauthenticated, "provider %s has been removed since this session began", provider)
	}
	return nil
}

// GrantsOf returns the highest role in each bucket that a provider's rules with these conditions
// grant, sorted by bucket.
func GrantsOf(p *control.Provider, conditions []uint64) (grants []control.Grant) {
	roles := map[object.InodeID]control.Role{}
	for _, r := range p.Rules {
		if slices.Contains(conditions, r.Condition) {
			roles[r.Grant.Bucket] = max(roles[r.Grant.Bucket], r.Grant.Role)
		}
	}
	for _, bucket := range slices.Sorted(maps.Keys(roles)) {
		grants = append(grants, control.Grant{Bucket: bucket, Role: roles[bucket]})
	}
	return grants
}

// session returns the key of a session token. KindUnauthenticated: it is not valid, or has ended.
func (a *Authority) session(ctx context.Context, token string) (Key, error) {
	users, err := a.node.Users(ctx)
	if err != nil {
		return Key{}, err
	}
	s, err := a.open(users, token)
	if err != nil && !errors.Is(err, ErrExpired) { // another node may have issued it a moment ago
		if users, err = a.node.UsersNow(ctx); err != nil {
			return Key{}, err
		}
		s, err = a.open(users, token)
		// The cluster may have a first secret, or a later one, that this node lacks.
		mayBeBehind := errors.Is(err, seal.ErrInvalid) || s != nil && s.Generation > users.Generation
		if mayBeBehind && users.Unconfirmed {
			return Key{}, object.Errorf(object.KindUnavailable, "this node does not know the session yet, and cannot reach the control group: try again")
		}
	}
	if err != nil {
		return Key{}, err
	}
	return s.key(), nil
}

// open returns the session of an authentic token, and why it cannot be used.
func (a *Authority) open(users *control.Users, token string) (*Session, error) {
	s, cached := a.sessions.Get(token)
	if !cached {
		terms, err := seal.Open[Terms](users.SessionSecret, forSessions, strings.TrimPrefix(token, api.SessionTokenPrefix))
		if err == nil {
			s, err = newSession(*terms, strings.Clone(token), users.SessionSecret)
		}
		if err != nil {
			return nil, object.Errorf(object.KindUnauthenticated, "the session token is not valid: %w", err)
		}
		s.clock = a.now
		a.sessions.Add(s.token, s)
	}
	// Only a clock that was ahead can have issued a session with more than the longest life.
	if left := s.Left(); left <= 0 || left > control.LongestSession+sigv4.MaxSkew || a.node.ReadClock().HasEnded(s.Era) {
		return s, a.node.ReadClock().Explain(&object.Error{Kind: object.KindUnauthenticated, Err: ErrExpired})
	}
	_, err := s.user(users)
	return s, err
}

func newSession(t Terms, token string, sealedBy []byte) (*Session, error) {
	s := &Session{Terms: t, token: token, sealedBy: sealedBy}
	if size := len(strings.Join(t.Policies, "")); size > MaxPolicyBytes {
		return nil, object.Errorf(object.KindTooLarge, "%w: they have %d bytes together, and up to %d are allowed", ErrPolicyTooLong, size, MaxPolicyBytes)
	}
	for _, text := range t.Policies {
		p, err := policy.ParseSession([]byte(text))
		if err != nil {
			return nil, err
		}
		s.limits = append(s.limits, p)
	}
	return s, nil
}

// Issue makes temporary credentials on these terms, to which it adds the access key and the secret.
// It stores nothing. KindInvalid and KindTooLarge are about a session policy.
func Issue(users *control.Users, t Terms) (Key, error) {
	made := api.NewCredentials()
	t.AccessKey, t.Secret = "ASIA"+rand.Text()[:16], made.SecretKey // Amazon's form, which tools recognize as temporary
	sealed, err := seal.Seal(users.SessionSecret, forSessions, &t)
	if err != nil {
		return Key{}, err
	}
	s, err := newSession(t, api.SessionTokenPrefix+sealed, users.SessionSecret)
	if err == nil {
		_, err = s.user(users)
	}
	if err != nil {
		return Key{}, err
	}
	return s.key(), nil
}

// IssueNarrowed is Narrow and Issue by another clock than the system's.
func IssueNarrowed(users *control.Users, t Terms, w Wish, clock func() time.Time) (Key, error) {
	k, err := Issue(users, t.narrowAt(w, clock()))
	if err == nil {
		k.Session.clock = clock
	}
	return k, err
}

// Wish is what a client asks of a new session.
type Wish struct {
	Name   string
	Policy string        // "": none
	Life   time.Duration // 0: DefaultLife, or less if that is not allowed
}

// DefaultLife is how long a session lasts unless its client or its provider says otherwise.
const DefaultLife = time.Hour

// Narrow applies a wish to terms. It never extends their expiry, nor drops a policy.
func (t Terms) Narrow(w Wish) Terms { return t.narrowAt(w, time.Now()) }

func (t Terms) narrowAt(w Wish, now time.Time) Terms {
	t.Name, t.Expires = w.Name, min(t.Expires, now.Add(cmp.Or(w.Life, DefaultLife)).Unix())
	if w.Policy != "" {
		t.Policies = append(slices.Clip(t.Policies), w.Policy)
	}
	return t
}

// AssumeRole makes temporary credentials that have at most the rights of a verified key, and end no
// later than it does.
func (a *Authority) AssumeRole(ctx context.Context, from Key, w Wish) (Key, error) {
	users, err := a.node.UsersNow(ctx)
	if err == nil && users.SessionSecret == nil {
		if err = a.node.ChangeSignIn(ctx, control.SignIn{}); err == nil {
			users, err = a.node.UsersNow(ctx)
		}
	}
	if err != nil {
		return Key{}, err
	}
	date := a.node.ReadClock()
	t := Terms{User: from.User, Expires: date.Best.Add(control.LongestSession).Unix(), Generation: users.Generation,
		Parent: from.ID, ParentDigest: digestOf(from.Secret)}
	if from.Session != nil {
		t = from.Session.Terms
	}
	t.Era = cmp.Or(t.Era, date.Binding)
	return IssueNarrowed(users, t, w, a.now)
}

// Verifier completes v for one request, which may have a session token. Once v has verified a
// signature, signer is the key that made it.
func (a *Authority) Verifier(ctx context.Context, v sigv4.Verifier, token string) (_ *sigv4.Verifier, signer *Key, err error) {
	signer, v.Keys = &Key{}, a.signingKeys
	if v.Now == nil {
		v.Now, v.Dates, v.Caveat = a.now, a.node, a.node.ReadClock().Caveat()
	}
	if !api.IsSessionToken(token) { // clients send other services' tokens along with a permanent key
		v.Secret = func(ctx context.Context, id string) (_ string, err error) {
			*signer, err = a.Key(ctx, id)
			return signer.Secret, err
		}
		return &v, signer, nil
	}
	if *signer, err = a.session(ctx, token); err != nil {
		return nil, nil, tokenRefusal(err)
	}
	v.Secret = func(_ context.Context, id string) (string, error) {
		if id != signer.Session.AccessKey {
			return "", object.Errorf(object.KindPermission, "the session token belongs to another access key")
		}
		return signer.Secret, nil
	}
	return &v, signer, nil
}

// tokenRefusal gives the refusal of a session token its S3 code.
func tokenRefusal(err error) error {
	code := sigv4.AccessDenied
	switch {
	case !object.IsKind(err, object.KindUnauthenticated):
		return err
	case errors.Is(err, ErrExpired):
		code = sigv4.ExpiredToken
	case errors.Is(err, seal.ErrInvalid):
		code = sigv4.InvalidToken
	}
	return &object.Error{Kind: object.KindUnauthenticated, Err: &sigv4.Error{Code: code, Message: err.Error()}}
}

// KeyOf returns the key with which a caller was authenticated, or fails if that has ended since.
func (a *Authority) KeyOf(ctx context.Context, who Identity) (Key, error) {
	if who.Session != nil {
		return a.session(ctx, who.Session.token)
	}
	return a.Key(ctx, who.AccessKey)
}
