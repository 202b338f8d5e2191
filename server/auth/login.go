package auth

import (
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/era"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// loginLife is how long a browser stays logged in.
	loginLife = 12 * time.Hour
	// Each remote address has loginBurst tries, and one more every loginEvery.
	loginBurst = 20
	loginEvery = 2 * time.Second
	maxEnded   = 100_000 // remembered logouts
	// cookiePrefix begins the cookie's name; the cluster's id ends it, since browsers send the cookies of a
	// host to all its ports.
	cookiePrefix = "bucketdb-"
)

// logins are what a node knows of its browsers: nothing of those that are logged in, as the cookie proves itself.
type logins struct {
	tries   *Rates // of the dashboard's login, by remote address
	guesses *Rates // wrong secrets in HTTP Basic, by remote address and access key: others behind the address go on

	// ended holds the nonces of logged-out cookies. Lookups do not refresh an entry, so the oldest
	// logouts are evicted first.
	ended cache.LRU[string, struct{}]
}

func newLogins() *logins {
	ended := cache.NewLRU[string, struct{}](maxEnded)
	limit := rate.Every(loginEvery)
	return &logins{tries: newRates(limit, loginBurst), guesses: newRates(limit, loginBurst), ended: ended}
}

// remoteHost is the address that a request came from, without its port.
func remoteHost(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// Login gives who proves to have an access key a cookie that stands for it: for some hours, through every node,
// and no longer than the key is there. KindUnauthenticated: key or secret is wrong; KindOverload: too many tries from there.
func (a *Authority) Login(r *http.Request, c api.Credentials) (Identity, *http.Cookie, error) {
	from := remoteHost(r)
	if !a.logins.tries.of(from).Allow() {
		return Identity{}, nil, object.Errorf(object.KindOverload, "too many login attempts from %s: wait a few seconds", from)
	}
	k, err := a.basic(r.Context(), c.AccessKey, c.SecretKey)
	if err != nil {
		return Identity{}, nil, err
	}
	return k.Identity(), a.CookieOf(r, k), nil
}

// CookieOf returns the cookie that logs a browser in with a verified key.
func (a *Authority) CookieOf(r *http.Request, k Key) *http.Cookie {
	date := a.node.ReadClock()
	nonce := era.Bind(rand.Text(), date.Binding)
	token := forBrowser(api.Credentials{AccessKey: k.ID, SecretKey: k.Secret}, nonce).Token(date.Best.Add(loginLife))
	return a.cookie(r, nonce+"."+token, max(1, int(k.Within(loginLife)/time.Second)))
}

// SignInCookie returns the cookie that holds a browser's state while it is at its identity provider.
// With a negative life, the browser forgets it.
func (a *Authority) SignInCookie(r *http.Request, state string, life time.Duration) *http.Cookie {
	c := a.cookie(r, state, int(life/time.Second))
	if c.Name += "-sign-in"; life < 0 {
		c.MaxAge = -1
	}
	return c
}

// forBrowser are credentials whose tokens are good in a cookie alone, and only with its nonce.
func forBrowser(c api.Credentials, nonce string) api.Credentials {
	return api.Credentials{AccessKey: c.AccessKey, SecretKey: "browser " + nonce + " " + c.SecretKey}
}

// Logout ends the login of a request's cookie at this node, and returns the cookie that has the browser forget it.
func (a *Authority) Logout(r *http.Request) *http.Cookie {
	if _, nonce, err := a.loggedIn(r); err == nil {
		a.logins.ended.Add(nonce, struct{}{})
	}
	return a.cookie(r, "", -1)
}

// cookie is for this host alone, and no script sees it. A browser behind a proxy that ends TLS says so in Origin.
func (a *Authority) cookie(r *http.Request, value string, maxAge int) *http.Cookie {
	return &http.Cookie{Name: a.cookieName(), Value: value, Path: "/", MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://")}
}

func (a *Authority) cookieName() string { return cookiePrefix + a.node.ClusterID() }

// byCookie finds out who is logged in. Only the dashboard's own pages can use a cookie: a page at another port of the
// host is of the same site to SameSite, and an old browser does not tell where a request comes from.
func (a *Authority) byCookie(r *http.Request) (Identity, error) {
	who, _, err := a.loggedIn(r)
	if err != nil {
		return Identity{}, err
	}
	if IsFromAnotherSite(r) {
		return Identity{}, object.Errorf(object.KindUnauthenticated, "the dashboard login is not valid for cross-site requests")
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Header.Get(api.HeaderCSRF) == "" {
		return Identity{}, object.Errorf(object.KindPermission, "a change made with the dashboard login needs the header %s", api.HeaderCSRF)
	}
	return who, nil
}

// IsFromAnotherSite reports whether a browser has marked a request as caused by a page that this
// server did not serve. That includes a page at another port of the same host.
func IsFromAnotherSite(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site != "" && site != "same-origin" && site != "none"
}

// loggedIn verifies the cookie of a request.
func (a *Authority) loggedIn(r *http.Request) (who Identity, nonce string, err error) {
	c, err := r.Cookie(a.cookieName())
	if err != nil {
		return who, "", object.Errorf(object.KindUnauthenticated, "this node requires credentials")
	}
	nonce, token, _ := strings.Cut(c.Value, ".")
	k, err := a.claimed(r.Context(), api.TokenKey(token))
	if err != nil {
		return who, "", err
	}
	users, err := a.node.Users(r.Context())
	if err != nil {
		return who, "", err
	}
	now := a.now()
	if ends := time.Unix(0, users.Revoked[k.User].Time).Add(loginLife); k.Session == nil && ends.After(now) {
		now = ends // by which every cookie from before the revocation has expired
	}
	bad := forBrowser(api.Credentials{AccessKey: k.ID, SecretKey: k.Secret}, nonce).CheckToken(token, now)
	_, bound := era.Split(nonce)
	if bad != nil || k.ID == "" || a.logins.ended.Contains(nonce) || a.node.ReadClock().HasEnded(bound) {
		return who, "", object.Errorf(object.KindUnauthenticated, "the login has expired: log in again")
	}
	return k.Identity(), nonce, nil
}

// Role is what somebody may do in all buckets: "owner", "write", "read" or "".
func (a *Authority) Role(ctx context.Context, who Identity) (string, error) {
	for _, what := range []Action{Own, Write, Read} {
		err := a.Allow(ctx, who, what, Everything)
		if err == nil {
			return what.String(), nil
		}
		if !object.IsKind(err, object.KindPermission) {
			return "", err
		}
	}
	return "", nil
}
