package api

import (
	"crypto/x509"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestChangedAuthoritiesApplyThroughAProxy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		node := &httptest.Server{Listener: sim.Listen(t), Config: &http.Server{ErrorLog: log.New(io.Discard, "", 0),
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(HeaderCluster, "c") })}}
		node.StartTLS()
		defer node.Close()
		proxy, right, wrong := tunnelTo(t, node.Listener.Addr().String()), x509.NewCertPool(), x509.NewCertPool()
		right.AddCert(node.Certificate())
		for endpoint, certified := range map[string]bool{node.URL: true, "https://127.0.0.2": false} {
			var current *x509.CertPool
			c := clientAt(t, []string{endpoint}, ClientOptions{RootCAs: wrong, CurrentRootCAs: func() *x509.CertPool { return current }})
			c.opts.quick.Transport.(*inline).Proxy = http.ProxyURL(proxy) // a process reads HTTPS_PROXY only once
			for i, pool := range []*x509.CertPool{nil, right, wrong} {
				current = pool
				err := c.Delete(t.Context(), "b", "k", Conditions{})
				if (err == nil) != (certified && pool == right) || err != nil && !strings.Contains(err.Error(), "cannot verify") {
					t.Errorf("%s with pool %d: %v", endpoint, i, err)
				}
			}
		}
	})
}

// tunnelTo starts a proxy that leads every CONNECT to one address.
func tunnelTo(t *testing.T, address string) *url.URL {
	proxy := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		far, err := sim.Env(t).Dialer(new(net.Dialer))(r.Context(), "tcp", address)
		if err != nil {
			t.Error(err)
			return
		}
		defer far.Close()
		near, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			defer near.Close()
			io.Copy(near, far)
		}()
		io.Copy(far, near)
	}))
	return &url.URL{Scheme: "http", Host: proxy.Listener.Addr().String()}
}
