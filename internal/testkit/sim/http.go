package sim

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
)

// Env returns the environment of the test's own host. Outside a simulation it is the operating
// system's, so that benchmarks and tests with real mounts can share set-up code with simulations.
// The same holds for the other functions in this file.
func Env(t testing.TB) inject.Env {
	if !Active(t) {
		return inject.Env{}
	}
	return Net(t).Local.Env()
}

// Listen opens a port on loopback until the test ends.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := Env(t).ListenTCP(context.Background(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// Dial opens a connection until the test ends.
func Dial(t testing.TB, address string) net.Conn {
	t.Helper()
	c, err := Env(t).Dialer(new(net.Dialer))(context.Background(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Transport returns an HTTP transport whose idle connections close when the test ends.
func Transport(t testing.TB) *http.Transport {
	transport := &http.Transport{DialContext: Env(t).Dialer(new(net.Dialer)), ExpectContinueTimeout: time.Second}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// HTTPServer serves handler until the test ends. Reach it with Transport, not with its Client method.
func HTTPServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	s := &httptest.Server{Listener: Listen(t), Config: &http.Server{Handler: handler}}
	s.Start()
	t.Cleanup(s.Close)
	return s
}
