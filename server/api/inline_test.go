package api

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Whatever came of one call, the next one gets its own answer, at its first attempt, and on the same connection where that can be.
func TestInlineConnections(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			var opened atomic.Int32
			srv := httptest.NewUnstartedServer(http.HandlerFunc(misbehave))
			srv.Config.ConnState = func(_ net.Conn, s http.ConnState) {
				if s == http.StateNew {
					opened.Add(1)
				}
			}
			o := ClientOptions{ConnectTimeout: 30 * time.Second, AnswerTimeout: 30 * time.Second, RootCAs: x509.NewCertPool()}
			if scheme == "https" {
				srv.StartTLS()
				o.RootCAs.AddCert(srv.Certificate())
			} else {
				srv.Start()
			}
			defer srv.Close()
			transport := newInline(newTransport(o))
			defer transport.CloseIdleConnections()
			get := func(ctx context.Context, path string, most int64) (string, error) {
				req, _ := http.NewRequestWithContext(ctx, "GET", srv.URL+path, nil)
				resp, err := transport.RoundTrip(req)
				if err != nil {
					return "", err
				}
				defer resp.Body.Close()
				body, err := io.ReadAll(io.LimitReader(resp.Body, most))
				return string(body), err
			}
			next := func(after string, costs int32) {
				t.Helper()
				before := opened.Load()
				if got, err := get(t.Context(), "/next", 100); got != "/next" || err != nil || opened.Load()-before != costs {
					t.Errorf("after %s: %q, %v, on %d new connections", after, got, err, opened.Load()-before)
				}
			}
			next("nothing", 1)
			for _, c := range []struct {
				path  string
				most  int64
				fails bool
				costs int32
			}{{"/whole", 100, false, 0}, {"/empty", 100, false, 0}, {"/hint", 100, false, 0}, {"/part", 2, false, 1}, {"/last", 100, false, 1},
				{"/short", 100, true, 1}, {"/cut", 100, true, 1}, {"/endless", 100, true, 1}} {
				if _, err := get(t.Context(), c.path, c.most); (err != nil) != c.fails {
					t.Errorf("%s: %v", c.path, err)
				}
				next(c.path, c.costs)
			}
			for _, path := range []string{"/silent", "/stalls"} {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				if _, err := get(ctx, path, 100); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%s: %v", path, err)
				}
				cancel()
				next(path, 1)
			}
			srv.CloseClientConnections()
			next("the server closed the idle connection", 1)
			transport.CloseIdleConnections()
			next("CloseIdleConnections", 1)
		})
	}
}

// misbehave answers with the path, in the way that it names.
func misbehave(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/empty":
		return
	case "/hint":
		w.WriteHeader(http.StatusEarlyHints)
	case "/last":
		w.Header().Set("Connection", "close")
	case "/short":
		w.Header().Set("Content-Length", "50")
	case "/cut":
		panic(http.ErrAbortHandler)
	case "/endless":
		w.Header().Set("Long", strings.Repeat("x", 2*maxHead))
	case "/stalls":
		_ = http.NewResponseController(w).Flush()
		fallthrough
	case "/silent":
		<-r.Context().Done()
	}
	io.WriteString(w, r.URL.Path)
}
