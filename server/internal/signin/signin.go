// Package signin turns the tokens of identity providers into temporary credentials, for REST and for
// STS. It stores nothing: clients carry the state of a sign-in, sealed. See server/auth/DESIGN.md.
package signin

import (
	"context"
	"log/slog"
	"time"

	"github.com/gin-gonic/gin"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/openid"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MaxBody bounds the body of a request that signs in.
const MaxBody = 64 << 10

// The refusals that a node logs, and the exchanges with providers that one address or user may cause, are
// each limited to so many a second, after a burst.
const perSecond, burst = 20, 200

// Node is what the package uses of the node.
type Node interface {
	Now() time.Time
	ReadClock() replication.ClockReading
	Buckets(ctx context.Context) ([]replication.Bucket, error)
	GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	UsersNow(ctx context.Context) (*control.Users, error)
}

// Service signs users in. It is safe for concurrent use.
type Service struct {
	node      Node
	log       *slog.Logger
	clients   *openid.Clients
	exchanges *auth.Rates
	refusals  *rate.Limiter
}

// New returns a service that reaches providers through env.
func New(node Node, env inject.Env, log *slog.Logger) *Service {
	return &Service{node: node, log: log, clients: openid.NewClients(env, node.Now), exchanges: auth.NewBurstRates(perSecond, burst),
		refusals: rate.NewLimiter(perSecond, burst)}
}

// LogRefusal logs why a sign-in failed, if it did, and returns err.
func (s *Service) LogRefusal(c *gin.Context, err error) error {
	if err != nil && s.refusals.Allow() {
		s.log.Warn("sign-in refused", "remote", c.Request.RemoteAddr, "user", rest.Caller(c).User, "error", err)
	}
	return err
}

// Check reports whether this node can use a provider with these settings.
func (s *Service) Check(ctx context.Context, settings *control.ProviderSettings) error {
	if err := settings.Validate(); err != nil {
		return err
	}
	client, err := s.clients.Of(settings)
	if err != nil {
		return err
	}
	return client.Check(ctx)
}

// provider is a provider as of one generation of the users, by which a whole sign-in is decided.
type provider struct {
	*control.Provider
	client openid.Client
	users  *control.Users
}

func (s *Service) providerIn(users *control.Users, name string) (provider, error) {
	p := users.Providers[name]
	if p == nil {
		return provider{}, object.Errorf(object.KindUnauthenticated, "this cluster has no identity provider %.40q", name)
	}
	client, err := s.clients.Of(&p.Settings)
	return provider{p, client, users}, err
}

// Verified is a token that a client has presented, and its provider.
type Verified struct {
	*openid.Token
	provider provider
}

// Provider returns the name and the issuer of the token's provider.
func (v Verified) Provider() (name, issuer string) {
	return v.provider.Name, v.provider.Settings.Issuer
}

// Verify checks a token that a client presents, with the provider that it names as its issuer.
func (s *Service) Verify(ctx context.Context, raw string) (v Verified, _ error) {
	issuer, err := openid.IssuerOf(raw)
	if err != nil {
		return v, err
	}
	users, err := s.node.UsersNow(ctx)
	if err != nil {
		return v, err
	}
	for name, p := range users.Providers {
		if p.Settings.Issuer == issuer {
			if v.provider, err = s.providerIn(users, name); err == nil {
				v.Token, err = v.provider.client.Verify(ctx, raw)
			}
			return v, err
		}
	}
	if users.Unconfirmed {
		return v, errUnconfirmed()
	}
	return v, object.Errorf(object.KindUnauthenticated, "%w: its issuer %.200q is not a provider of this cluster", openid.ErrInvalid, issuer)
}

// checkIssueTime refuses a token that its holder may have had before a revocation.
func (v Verified) checkIssueTime() error {
	user := control.FederatedUser(v.provider.Name, v.Subject)
	if r, revoked := v.provider.users.Revoked[user]; revoked && v.IssuedAt.UnixNano() <= r.Time {
		return object.Errorf(object.KindPermission, "an administrator revoked the sessions of %s after this ID token was issued", user)
	}
	return nil
}

// Exchange returns temporary credentials for a verified token.
func (s *Service) Exchange(c *gin.Context, v Verified, w auth.Wish) (auth.Key, error) {
	if err := v.checkIssueTime(); err != nil {
		rest.SetCaller(c, auth.Identity{User: control.FederatedUser(v.provider.Name, v.Subject)})
		return auth.Key{}, err
	}
	k, _, err := s.issue(c, v.provider, openid.Grant{Token: v.Token}, admission{}, w)
	return k, err
}

// MaxSession is the longest life of the sessions of the token's provider.
func (v Verified) MaxSession() time.Duration { return v.provider.Settings.MaxSession }

// issue makes credentials for the subject of a grant, and records that caller for the audit log.
func (s *Service) issue(c *gin.Context, p provider, g openid.Grant, last admission, w auth.Wish) (auth.Key, admission, error) {
	user := control.FederatedUser(p.Name, g.Subject)
	rest.SetCaller(c, auth.Identity{User: user})
	a, err := s.admit(c.Request.Context(), p.Provider, g, last)
	if err != nil {
		return auth.Key{}, a, err
	}
	terms := auth.Terms{User: user, Expires: time.Unix(a.Confirmed, 0).Add(control.LongestSession).Unix(), Generation: p.users.Generation,
		Provider: p.Name, Conditions: a.Conditions, Person: a.Person, Era: s.node.ReadClock().Binding}
	terms.Expires = min(terms.Expires, s.node.Now().Add(p.Settings.MaxSession).Unix())
	k, err := auth.IssueNarrowed(p.users, terms, w, s.node.Now)
	if err == nil {
		rest.SetCaller(c, k.Identity())
	}
	return k, a, err
}
