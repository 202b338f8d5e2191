package signin

import (
	"cmp"
	"errors"
	"net/url"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/openid"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/seal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// BrowserTime is how long a browser has to come back from its provider.
	BrowserTime = 10 * time.Minute
	// defaultInterval is between polls, in seconds, if the provider names none (RFC 8628, section 3.2).
	defaultInterval = 5

	forBrowsers = seal.Purpose("browser sign-in")
	forDevices  = seal.Purpose("device sign-in")
	forRenewals = seal.Purpose("renewal")
)

// state is what a client carries from one request to the next. Its field numbers are a format.
type state struct {
	Provider string `cbor:"1,keyasint"`
	Expires  int64  `cbor:"2,keyasint,omitempty"` // seconds since 1970; 0: when the provider says

	Browser openid.Browser `cbor:"3,keyasint,omitzero"`
	Device  openid.Device  `cbor:"4,keyasint,omitzero"`

	// A renewal hides the refresh token, so that its client cannot go around the nodes.
	Refresh string `cbor:"5,keyasint,omitempty"`
	User    string `cbor:"6,keyasint,omitempty"`

	// Generation is that of the users when the state was made. A later revocation ends it.
	Generation uint64 `cbor:"7,keyasint,omitempty"`
	// Era, unless 0, is that of the doubted date by which the state was made. It ends with that.
	Era int64 `cbor:"10,keyasint,omitempty"`

	// A renewal has the scope of its grant, and what stands in for claims that a refresh does not bring.
	Scope string    `cbor:"8,keyasint,omitempty"`
	Last  admission `cbor:"9,keyasint,omitzero"`
}

// checkRevoked refuses a flow that began before its user's sessions were revoked.
func (st *state) checkRevoked(p provider, t *openid.Token) error {
	return auth.CheckRevoked(p.users, control.FederatedUser(p.Name, t.Subject), p.Name, st.Generation)
}

// begin returns a provider for a request that anyone can send, and that causes an exchange with it.
func (s *Service) begin(c *gin.Context, name string) (provider, error) {
	if err := s.exchanges.TakeSignIn(c.RemoteIP()); err != nil {
		return provider{}, err
	}
	users, err := s.node.UsersNow(c.Request.Context())
	if err != nil {
		return provider{}, err
	}
	if users.Unconfirmed && users.Providers[name] == nil {
		return provider{}, errUnconfirmed()
	}
	return s.providerIn(users, name)
}

// errUnconfirmed is the error of a node that may have missed a new provider.
func errUnconfirmed() error {
	return object.Errorf(object.KindUnavailable, "this node knows no such provider, and cannot reach the control group: try again")
}

// resume opens a client's state.
func (s *Service) resume(c *gin.Context, purpose seal.Purpose, sealed string) (provider, *state, error) {
	users, err := s.node.UsersNow(c.Request.Context())
	if err != nil {
		return provider{}, nil, err
	}
	st, err := seal.Open[state](users.SessionSecret, purpose, sealed)
	switch {
	case users.Unconfirmed && (err != nil || st.Generation > users.Generation):
		err = object.Errorf(object.KindUnavailable, "this node cannot reach the control group: try again")
	case err != nil:
		err = object.Errorf(object.KindUnauthenticated, "the %s is not valid: %w", purpose, err)
	case st.Expires != 0 && s.node.Now().Unix() >= st.Expires:
		err = object.Errorf(object.KindUnauthenticated, "the %s has taken too long: begin again", purpose)
	case s.node.ReadClock().HasEnded(st.Era):
		err = object.Errorf(object.KindUnauthenticated, "the %s began while the node's clock was wrong: sign in again", purpose)
	case purpose != forRenewals:
		err = s.exchanges.TakeSignIn(c.RemoteIP())
	}
	if err != nil {
		return provider{}, nil, err
	}
	p, err := s.providerIn(users, st.Provider)
	return p, st, err
}

// BeginBrowser returns the address at which a browser signs in, and the state for its cookie.
func (s *Service) BeginBrowser(c *gin.Context, name, page string) (address, sealed string, _ error) {
	p, err := s.begin(c, name)
	if err != nil {
		return "", "", err
	}
	st := state{Provider: p.Name, Expires: s.node.Now().Add(BrowserTime).Unix(), Generation: p.users.Generation, Era: s.node.ReadClock().Binding}
	if address, st.Browser, err = p.client.BeginBrowser(c.Request.Context(), page); err != nil {
		return "", "", err
	}
	sealed, err = seal.Seal(p.users.SessionSecret, forBrowsers, &st)
	return address, sealed, err
}

// FinishBrowser returns credentials of the provider's longest life, because a page renews none.
func (s *Service) FinishBrowser(c *gin.Context, sealed string, response url.Values) (auth.Key, error) {
	p, st, err := s.resume(c, forBrowsers, sealed)
	if err != nil {
		return auth.Key{}, err
	}
	g, err := p.client.FinishBrowser(c.Request.Context(), st.Browser, response)
	if err == nil {
		err = st.checkRevoked(p, g.Token)
	}
	if err != nil {
		return auth.Key{}, err
	}
	p.complete(c.Request.Context(), &g)
	k, _, err := s.issue(c, p, g, admission{}, auth.Wish{Life: p.Settings.MaxSession})
	return k, err
}

// BeginDevice is BeginDeviceLogin with a provider's name alone.
func (s *Service) BeginDevice(c *gin.Context, name string) (api.DeviceLogin, error) {
	return s.BeginDeviceLogin(c, api.NewDeviceLogin{Provider: name})
}

// BeginDeviceLogin begins a device flow.
func (s *Service) BeginDeviceLogin(c *gin.Context, in api.NewDeviceLogin) (out api.DeviceLogin, _ error) {
	p, err := s.begin(c, in.Provider)
	if err != nil {
		return out, err
	}
	resp, device, err := p.client.BeginDevice(c.Request.Context(), !in.NoOfflineAccess)
	if err != nil {
		return out, err
	}
	out = api.DeviceLogin{UserCode: resp.UserCode, URL: resp.VerificationURI, CompleteURL: resp.VerificationURIComplete,
		Interval: cmp.Or(max(resp.Interval, 0), defaultInterval), ExpiresIn: int64(time.Until(resp.Expiry) / time.Second)}
	out.Device, err = seal.Seal(p.users.SessionSecret, forDevices,
		&state{Provider: p.Name, Expires: resp.Expiry.Unix(), Device: device, Generation: p.users.Generation})
	return out, err
}

// PollDevice returns credentials if the user has finished a device flow, and else why to wait.
func (s *Service) PollDevice(c *gin.Context, sealed string) (api.Session, error) {
	p, st, err := s.resume(c, forDevices, sealed)
	if err != nil {
		return api.Session{}, err
	}
	g, err := p.client.PollDevice(c.Request.Context(), st.Device)
	if err == nil {
		err = st.checkRevoked(p, g.Token)
	}
	switch {
	case errors.Is(err, openid.ErrPending), errors.Is(err, openid.ErrSlowDown):
		return api.Session{Pending: true, SlowDown: errors.Is(err, openid.ErrSlowDown)}, nil
	case err != nil:
		return api.Session{}, err
	}
	p.complete(c.Request.Context(), &g)
	return s.issueRenewable(c, p, g, admission{})
}

// Renew asks the provider again, so the new credentials follow the user's present claims.
func (s *Service) Renew(c *gin.Context, sealed string) (api.Session, error) {
	p, st, err := s.resume(c, forRenewals, sealed)
	if err != nil {
		return api.Session{}, err
	}
	rest.SetCaller(c, auth.Identity{User: st.User})
	if err := cmp.Or(auth.CheckRevoked(p.users, st.User, p.Name, st.Generation), s.exchanges.TakeSignIn(st.User)); err != nil {
		return api.Session{}, err
	}
	g, err := p.client.Refresh(c.Request.Context(), st.Refresh, st.Scope)
	if err != nil {
		return api.Session{}, err
	}
	p.complete(c.Request.Context(), &g)
	if g.Subject = cmp.Or(g.Subject, st.Last.Subject); g.Subject == "" { // a node of 0.3.0 has made the renewal
		return api.Session{}, object.Errorf(object.KindUnauthenticated, "the provider returned no ID token: sign in again")
	}
	if control.FederatedUser(p.Name, g.Subject) != st.User { // OpenID Connect Core, section 12.2
		return api.Session{}, object.Errorf(object.KindUnauthenticated, "the provider renewed the login of %s for another subject", st.User)
	}
	return s.issueRenewable(c, p, g, st.Last)
}

func (s *Service) issueRenewable(c *gin.Context, p provider, g openid.Grant, last admission) (api.Session, error) {
	k, admitted, err := s.issue(c, p, g, last, auth.Wish{})
	if err != nil {
		return api.Session{}, err
	}
	out := SessionOf(k)
	if g.Refresh != "" {
		out.Renewal, err = seal.Seal(p.users.SessionSecret, forRenewals,
			&state{Provider: p.Name, Refresh: g.Refresh, User: k.User, Generation: p.users.Generation, Scope: g.Scope, Last: admitted, Era: k.Session.Era})
	}
	return out, err
}

// SessionOf describes temporary credentials to their client.
func SessionOf(k auth.Key) api.Session {
	s := k.Session
	return api.Session{User: s.User, Person: s.Person, AccessKey: s.AccessKey, SecretKey: s.Secret, Token: s.Token(),
		Expires: s.End(), ExpiresIn: s.Left().Seconds()}
}
