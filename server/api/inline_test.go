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

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// Whatever came of one call, the next one gets its own answer, at its first attempt, and on the same connection where that can be.
// Only a real socket shows that the transport can peek at one.
func TestInlineConnections(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) { testInlineConnections(t, scheme) })
		})
		t.Run(scheme+" on a socket", func(t *testing.T) {
			t.Parallel()
			testInlineConnections(t, scheme)
		})
	}
}

func testInlineConnections(t *testing.T, scheme string) {
	var opened atomic.Int32
	waits := make(chan struct{})
	srv := &httptest.Server{Listener: sim.Listen(t), Config: &http.Server{}}
	srv.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { misbehave(w, r, waits) })
	srv.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			opened.Add(1)
		}
	}
	o := ClientOptions{Env: sim.Env(t), ConnectTimeout: time.Minute, AnswerTimeout: time.Minute, RootCAs: x509.NewCertPool()}
	if scheme == "https" {
		srv.StartTLS()
		o.RootCAs.AddCert(srv.Certificate())
	} else {
		srv.Start()
	}
	defer srv.Close()
	transport := newInline(newTransport(o, o.Env.Dialer(new(net.Dialer))))
	var gaveUp atomic.Bool
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if w, ok := conn.(*watchedConn); ok && sim.Active(t) {
			w.Conn = preempted{w.Conn.(simulatedConn), &gaveUp}
		}
		return conn, err
	}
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
	// What a server says because the call was given up is no answer to it.
	for _, path := range []string{"/silent", "/stalls"} {
		ctx, cancel := context.WithCancel(t.Context())
		go func() { <-waits; gaveUp.Store(true); cancel() }()
		if _, err := get(ctx, path, 100); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", path, err)
		}
		gaveUp.Store(false)
		next(path, 1)
	}
	srv.CloseClientConnections()
	if sim.Active(t) {
		time.Sleep(sim.Latency)
	}
	next("the server closed the idle connection", 1)
	transport.CloseIdleConnections()
	next("CloseIdleConnections", 1)
}

type simulatedConn interface {
	net.Conn
	inject.Peeker
}

// preempted is a connection whose writer loses its processor after each write, while now is set.
type preempted struct {
	simulatedConn
	now *atomic.Bool
}

func (c preempted) Write(p []byte) (int, error) {
	n, err := c.simulatedConn.Write(p)
	if c.now.Load() {
		time.Sleep(100 * time.Millisecond)
	}
	return n, err
}

// misbehave answers with the path, in the way that it names; it tells when it waits for the client to give up.
func misbehave(w http.ResponseWriter, r *http.Request, waits chan<- struct{}) {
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
		waits <- struct{}{}
		<-r.Context().Done()
	}
	io.WriteString(w, r.URL.Path)
}
