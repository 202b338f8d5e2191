package api

import (
	"cmp"
	"crypto/x509"
	"net/http"
	"sync"
)

// transport is an http.Transport that follows ClientOptions.CurrentRootCAs through a proxy too. There
// net/http does not call dialTLS, but uses the TLSClientConfig, which must not change. So each new set of
// authorities gets a new http.Transport for its tunnels. It is safe for concurrent use.
type transport struct {
	*http.Transport
	roots func() *x509.CertPool // may be nil

	mu      sync.Mutex // guards what follows
	trusted *x509.CertPool
	tunnels *http.Transport // verifies against trusted
}

// RoundTrip is http.RoundTripper's.
func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	if t.roots != nil && req.URL.Scheme == "https" {
		if proxy, _ := t.Proxy(req); proxy != nil { // the Transport reports an error
			return t.currentTunnels().RoundTrip(req)
		}
	}
	return t.Transport.RoundTrip(req)
}

func (t *transport) currentTunnels() *http.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	pool := cmp.Or(t.roots(), t.TLSClientConfig.RootCAs)
	if pool != t.trusted && !pool.Equal(t.trusted) {
		t.tunnels.CloseIdleConnections()
		t.tunnels = t.Clone()
		t.tunnels.TLSClientConfig.RootCAs = pool
	}
	t.trusted = pool
	return t.tunnels
}

// CloseIdleConnections is what http.Client looks for.
func (t *transport) CloseIdleConnections() {
	t.mu.Lock()
	tunnels := t.tunnels
	t.mu.Unlock()
	tunnels.CloseIdleConnections()
	t.Transport.CloseIdleConnections()
}
