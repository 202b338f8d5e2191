// Package openid is the client of OpenID Connect providers: it verifies their ID tokens, and redeems
// codes and refresh tokens. Every exchange is bounded in time, size and number.
package openid

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/dial"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Timeout bounds one exchange with a provider.
	Timeout = 4 * time.Second
	// KeysFresh is how long signing keys are used without asking, and so how long a withdrawn key lasts.
	KeysFresh = 5 * time.Minute
	// KeysKept is how long they are used while the provider does not respond.
	KeysKept = time.Hour

	fetchGap    = time.Second     // between fetches of keys, which any forged token can cause
	failureKept = 5 * time.Second // a failed fetch is the answer for so long
	maxWaiting  = 64              // requests that wait for one provider's keys; as many for its endpoints
	maxResponse = 1 << 20
)

// ErrUnreachable is in the error of an exchange that the provider did not answer as it should.
var ErrUnreachable = errors.New("the identity provider is not available")

func unreachable(cause error) error {
	return object.Errorf(object.KindUnavailable, "%w: %.300s", ErrUnreachable, cause.Error())
}

// Clients keeps what a node has fetched from providers. It is safe for concurrent use.
type Clients struct {
	env     inject.Env
	now     func() time.Time
	remotes cache.LRU[[2]string, *remote] // by issuer and authorities
}

// NewClients returns clients that connect through env, and check tokens and certificates by now.
func NewClients(env inject.Env, now func() time.Time) *Clients {
	return &Clients{env: env, now: now, remotes: cache.NewLRU[[2]string, *remote](control.MaxProviders)}
}

// Client speaks to one provider.
type Client struct {
	settings *control.ProviderSettings
	*remote
}

// Of returns the client for a provider's settings.
func (cs *Clients) Of(p *control.ProviderSettings) (Client, error) {
	key := [2]string{p.Issuer, p.CA}
	r, known := cs.remotes.Get(key)
	if known {
		return Client{p, r}, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, Time: cs.now}
	if p.CA != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(p.CA)) {
			return Client{}, object.Errorf(object.KindInvalid, "the provider's certificate authorities contain no PEM certificate")
		}
	}
	// Sign-ins are rare, so connections are not kept.
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dial.New(cs.env, &net.Dialer{Timeout: Timeout}),
		TLSClientConfig: config, TLSHandshakeTimeout: Timeout, DisableKeepAlives: true, MaxResponseHeaderBytes: maxResponse}
	r = &remote{issuer: p.Issuer, now: cs.now, transport: bounded{transport, strings.HasPrefix(p.Issuer, "http:")}, fetching: make(chan struct{}, 1)}
	if other, raced, _ := cs.remotes.PeekOrAdd(key, r); raced {
		r = other
	}
	return Client{p, r}, nil
}

// bounded refuses plain HTTP, redirects and long responses.
type bounded struct {
	http.RoundTripper
	local bool // the issuer is on loopback; no other may point the node at its own machine's ports
}

func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := control.CheckProviderURL("provider's endpoint", r.URL.String()); err != nil {
		return nil, unusable{err}
	}
	if r.URL.Scheme != "https" && !b.local {
		return nil, unusable{errors.New("the provider's endpoint must use https, as its issuer does")}
	}
	resp, err := b.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse+1))
	switch {
	case resp.StatusCode/100 == 3:
		return nil, unusable{fmt.Errorf("it redirects to %.100q, and redirects are not followed", resp.Header.Get("Location"))}
	case len(body) > maxResponse:
		return nil, unusable{fmt.Errorf("its response has more than %d bytes", maxResponse)}
	case err != nil:
		return nil, err
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}

// remote caches the metadata of one issuer.
type remote struct {
	now       func() time.Time
	issuer    string
	transport http.RoundTripper
	known     atomic.Pointer[metadata]
	wantsForm atomic.Bool // the token endpoint last accepted the client's secret in the form

	waitingForKeys, waitingForEndpoints limit

	fetching chan struct{} // semaphore; guards the fields below
	triedAt  time.Time
	failedAt time.Time
	failure  error
}

// metadata is a provider's discovery document and its signing keys.
type metadata struct {
	Keys         string   `json:"jwks_uri"`
	UserInfo     string   `json:"userinfo_endpoint"`
	Scopes       []string `json:"scopes_supported"`
	AuthMethods  []string `json:"token_endpoint_auth_methods_supported"`
	NamesIssuers bool     `json:"authorization_response_iss_parameter_supported"` // RFC 9207

	endpoint  oauth2.Endpoint
	keys      []jose.JSONWebKey
	fetchedAt time.Time // when the fetch began
}

// limit keeps a slow provider from occupying all of a node's requests.
type limit struct{ count atomic.Int64 }

// enter counts a request. Call leave in either case.
func (l *limit) enter() error {
	if l.count.Add(1) > maxWaiting {
		return object.Errorf(object.KindOverload, "%d sign-ins are waiting for the identity provider: try again", maxWaiting)
	}
	return nil
}

func (l *limit) leave() { l.count.Add(-1) }

// current returns metadata that is fresh, or else still usable.
func (r *remote) current(ctx context.Context) (*metadata, error) {
	m, err := r.since(ctx, time.Now().Add(-KeysFresh))
	if old := r.known.Load(); err != nil && old != nil && time.Since(old.fetchedAt) < KeysKept {
		return old, nil
	}
	return m, err
}

// since returns metadata whose fetch began no earlier than a time. Concurrent callers share a fetch.
func (r *remote) since(ctx context.Context, earliest time.Time) (*metadata, error) {
	if m := r.known.Load(); m != nil && !m.fetchedAt.Before(earliest) {
		return m, nil
	}
	defer r.waitingForKeys.leave()
	if err := r.waitingForKeys.enter(); err != nil {
		return nil, err
	}
	select {
	case r.fetching <- struct{}{}:
		defer func() { <-r.fetching }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if m := r.known.Load(); m != nil && !m.fetchedAt.Before(earliest) {
		return m, nil
	}
	if r.failure != nil && time.Since(r.failedAt) < failureKept {
		return nil, r.failure
	}
	if pause := fetchGap - time.Since(r.triedAt); pause > 0 {
		if err := wait.Sleep(ctx, pause); err != nil {
			return nil, err
		}
	}
	r.triedAt = time.Now()
	m, err := r.fetch(context.WithoutCancel(ctx)) // others wait for it
	if r.failure = nil; err != nil {
		r.failure, r.failedAt = unreachable(err), time.Now()
		return nil, r.failure
	}
	r.known.Store(m)
	return m, nil
}

func (r *remote) fetch(ctx context.Context) (*metadata, error) {
	m, client := &metadata{fetchedAt: time.Now()}, &http.Client{Transport: r.transport}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	p, err := oidc.NewProvider(oidc.ClientContext(ctx, client), r.issuer)
	if err == nil {
		err = p.Claims(m)
	}
	if err != nil {
		return nil, fmt.Errorf("discovery: %w", err)
	}
	m.endpoint = p.Endpoint()
	if m.keys, err = fetchKeys(ctx, client, m.Keys); err != nil {
		return nil, fmt.Errorf("signing keys: %w", err)
	}
	return m, nil
}

// fetchKeys returns the public signing keys of a key set. oidc.RemoteKeySet would never forget a
// withdrawn key, and would fetch the set for every forged token.
func fetchKeys(ctx context.Context, client *http.Client, address string) (keys []jose.JSONWebKey, _ error) {
	var set struct{ Keys []json.RawMessage }
	if err := getJSON(ctx, client, address, http.Header{"Cache-Control": {"no-cache"}}, &set); err != nil {
		return nil, err
	}
	for _, raw := range set.Keys {
		var k jose.JSONWebKey
		if k.UnmarshalJSON(raw) == nil && k.IsPublic() && (k.Use == "" || k.Use == "sig") { // RFC 7517, section 5
			keys = append(keys, k)
		}
	}
	return keys, nil
}

// unusable marks an error that another attempt would get too.
type unusable struct{ error }

func (u unusable) Unwrap() error { return u.error }

func getJSON[T any](ctx context.Context, client *http.Client, address string, header http.Header, out *T) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch {
	case isTransient(resp.StatusCode):
		return fmt.Errorf("%s responded %s", address, resp.Status)
	case resp.StatusCode != http.StatusOK:
		return unusable{fmt.Errorf("%s responded %s", address, resp.Status)}
	}
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil {
		return unusable{fmt.Errorf("unusable response: %w", unmarshal.Explain(err))}
	}
	return nil
}

// Check fetches the provider's metadata, and reports whether the settings can work with it.
func (c Client) Check(ctx context.Context) error {
	m, err := c.fetch(ctx)
	switch {
	case err != nil:
	case len(m.keys) == 0:
		err = errors.New("it publishes no signing key")
	case len(c.settings.DashboardURLs) > 0 && (m.endpoint.AuthURL == "" || m.endpoint.TokenURL == ""):
		err = errors.New("it has no endpoints for browsers: omit the dashboard URLs")
	default:
		return nil
	}
	return object.Errorf(object.KindInvalid, "this node cannot use the provider at %s: %.300s", c.issuer, err.Error())
}
