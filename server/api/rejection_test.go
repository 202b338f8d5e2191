package api

import (
	"crypto/x509"
	"errors"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRejectionIsAnOutageOfItsEndpoint(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		page := func(status int) string {
			return sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })).URL
		}
		node := func(respond func(http.ResponseWriter)) string {
			return newNode(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { respond(w) })).URL
		}
		untrusted := &httptest.Server{Listener: sim.Listen(t), Config: &http.Server{ErrorLog: log.New(io.Discard, "", 0),
			Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("an unverified endpoint got a request") })}}
		untrusted.StartTLS()
		defer untrusted.Close()
		good := node(func(w http.ResponseWriter) { w.WriteHeader(http.StatusNoContent) })
		wrongClock := node(func(w http.ResponseWriter) {
			w.Header().Set(HeaderRejected, "true")
			refuse(w, object.KindUnauthenticated)
		})
		for _, bad := range []struct {
			url, cause string
			kind       object.Kind
		}{
			{untrusted.URL, "cannot verify the certificate", object.KindPermission},
			{page(400), "400 Bad Request", object.KindInvalid},
			{page(401), "401 Unauthorized", object.KindUnauthenticated},
			{page(403), "403 Forbidden", object.KindPermission},
			{page(407), "407 Proxy", object.KindPermission},
			{page(413), "413 Request", object.KindTooLarge},
			{page(431), "431 Request", object.KindInvalid},
			{wrongClock, "refused", object.KindUnauthenticated},
			{node(func(w http.ResponseWriter) { refuse(w, object.KindIncomplete) }), "refused", object.KindIncomplete},
		} {
			var logged strings.Builder
			o := ClientOptions{RootCAs: x509.NewCertPool(), Logger: slog.New(slog.NewTextHandler(&logged, nil))}
			call := func(c *Client) error { return c.Delete(t.Context(), "b", "k", Conditions{}) }
			if err := call(clientAt(t, []string{bad.url, good}, o)); err != nil || !strings.Contains(logged.String(), bad.cause) {
				t.Errorf("%s, beside a good endpoint: %v; the log has %q", bad.cause, err, &logged)
			}
			if err := call(clientAt(t, []string{bad.url, page(502)}, o)); !object.IsKind(err, object.KindUnavailable) {
				t.Errorf("%s, beside an endpoint that is down: %v", bad.cause, err)
			}
			c, start := clientAt(t, []string{bad.url, bad.url}, o), time.Now()
			if err := call(c); !object.IsKind(err, bad.kind) || !errors.Is(err, ErrNoVerdict) || time.Since(start) > 100*sim.Latency {
				t.Errorf("%s, at all endpoints: %v after %v", bad.cause, err, time.Since(start))
			}
			c.OutlastRejections()
			if err := call(c); !object.IsKind(err, object.KindUnavailable) || !strings.Contains(err.Error(), bad.cause) {
				t.Errorf("%s, for a mount: %v", bad.cause, err)
			}
		}
	})
}

func TestOnlyARefusalByANodeIsAVerdict(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for name, test := range map[string]struct {
			respond func(http.ResponseWriter)
			kind    object.Kind
			verdict bool
		}{
			"a missing role":     {func(w http.ResponseWriter) { refuse(w, object.KindPermission) }, object.KindPermission, true},
			"a node's limit":     {func(w http.ResponseWriter) { refuse(w, object.KindTooLarge) }, object.KindTooLarge, true},
			"a proxy's limit":    {func(w http.ResponseWriter) { w.WriteHeader(http.StatusRequestEntityTooLarge) }, object.KindTooLarge, false},
			"a node's fault":     {func(w http.ResponseWriter) { refuse(w, object.KindInternal) }, object.KindInternal, false},
			"a garbled response": {func(w http.ResponseWriter) { io.WriteString(w, "<html>") }, object.KindInternal, false},
		} {
			c := newTestClient(t, func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				test.respond(w)
			})
			c.OutlastRejections()
			_, _, err := c.Write(t.Context(), 7, 0, newBytes(make([]byte, smallBody+1)), WriteOptions{})
			if !object.IsKind(err, test.kind) || errors.Is(err, ErrNoVerdict) == test.verdict {
				t.Errorf("%s: %v (%v), want a verdict: %t", name, err, object.KindOf(err), test.verdict)
			}
		}
	})
}

func TestMissingCurrentAuthoritiesLeaveThoseThatWereGiven(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		node := &httptest.Server{Listener: sim.Listen(t), Config: &http.Server{ErrorLog: log.New(io.Discard, "", 0),
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(HeaderCluster, "c") })}}
		node.StartTLS()
		defer node.Close()
		o := ClientOptions{RootCAs: x509.NewCertPool(), CurrentRootCAs: func() *x509.CertPool { return nil }}
		o.RootCAs.AddCert(node.Certificate())
		if err := clientAt(t, []string{node.URL}, o).Delete(t.Context(), "b", "k", Conditions{}); err != nil {
			t.Error(err)
		}
	})
}

func TestBodyThatIsTooLargeForAProxyGoesToAnotherEndpoint(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		limited := func(limit int64) string {
			return newNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if size, _ := io.Copy(io.Discard, r.Body); size > limit {
					w.WriteHeader(http.StatusRequestEntityTooLarge)
				} else if size > 0 && size < 2*smallBody {
					t.Errorf("only %d bytes have arrived", size)
				}
				io.WriteString(w, `{"steps":0}`)
			})).URL
		}
		down := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })).URL
		for limit, passes := range map[int64]bool{smallBody: false, 3 * smallBody: true} {
			c := clientAt(t, []string{limited(smallBody), down, limited(limit)}, ClientOptions{})
			c.OutlastRejections()
			ctx, token := c.Keep(t.Context())
			_, err := c.ApplyLog(ctx, Log{Padding: 2 * smallBody})
			if (err == nil) != passes || object.IsKind(err, object.KindTooLarge) == passes || token.Unheard() {
				t.Errorf("beside a limit of %d: %v; the outcome is unknown: %t", limit, err, token.Unheard())
			}
		}
	})
}
