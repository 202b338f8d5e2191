package integration

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestMountKeepsClosedFilesUntilAVerdict(t *testing.T) {
	n, dir := startNode(t, "-partitions", "1", "-require-auth"), t.TempDir()
	n.Root = rootOf(t, n)
	admin := client(t, n, api.ClientOptions{Authorize: n.Root.Authorize()})
	past, future, quiet := time.Now().Add(-time.Hour), time.Now().Add(time.Hour), log.New(io.Discard, "", 0)

	var handler atomic.Value // an http.HandlerFunc
	var pair atomic.Pointer[tls.Certificate]
	pass := &httputil.ReverseProxy{FlushInterval: -1, ErrorLog: quiet, Rewrite: inspectedTo(n.API)}
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.Load().(http.HandlerFunc)(w, r) }))
	proxy.Listener = tls.NewListener(proxy.Listener, &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair.Load(), nil }})
	proxy.Config.ErrorLog = quiet
	proxy.Start()
	t.Cleanup(proxy.Close)
	start := func(ctx context.Context, binary, _, target, at string, args ...string) (*harness.Mount, error) {
		return harness.StartMount(ctx, binary, "https://"+proxy.Listener.Addr().String(), target, at, args...)
	}
	// Each certificate has a new authority, which the mount must take from its --ca-file.
	certify := func(expires time.Time) {
		issueCertificate(t, dir, expires, future)
		loaded, err := tls.LoadX509KeyPair(dir+"/server.crt", dir+"/server.key")
		check(t, err)
		pair.Store(&loaded)
		proxy.CloseClientConnections()
	}
	serve := func(h http.HandlerFunc) func() { return func() { handler.Store(h) } }
	page := func(status int) func() {
		return serve(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
	}
	withHeader := func(name, value string) func() {
		return serve(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set(name, value)
			pass.ServeHTTP(w, r)
		})
	}
	heal := serve(pass.ServeHTTP)
	for _, fault := range []struct {
		cause      string
		begin, end func()
		errno      syscall.Errno
	}{
		{"renew it", func() { certify(past) }, func() { certify(future) }, syscall.EIO},
		{"403 Forbidden", page(403), heal, syscall.EIO},
		{"413 Request", page(413), heal, syscall.EIO},
		{"a proxy rewrote", withHeader(api.HeaderPath, "/other"), heal, syscall.EIO},
		{"clocks of client and server", withHeader("Authorization", "Bearer "+n.Root.Token(past)), heal, syscall.EIO},
		{"token is not valid", withHeader("Authorization", "Bearer "+api.NewCredentials().Token(future)), heal, syscall.EACCES},
	} {
		t.Run(fault.cause, func(t *testing.T) {
			heal()
			certify(future)
			bucket, text := ownBucket(t, n), strings.Repeat("text", 10_000)
			m := keep(t, mountBy(t, start, n, bucket, "--ca-file", dir+"/ca.crt", "--credentials-file", n.Metadata()+"/root.credentials"))
			f := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_WRONLY)
			// The close waits for the timeout. A busy machine can exceed a short one, so the steps under it are repeated.
			if fault.errno != syscall.EACCES {
				soon(t, "a short timeout", func() bool { return m.tryUpgrade("--op-timeout=2s") == nil })
			}
			soon(t, "the first write", func() bool { return errorOf(f.WriteString("first")) == nil })
			fault.begin()
			writeText(t, f, text)
			wantErrno(t, "the close", f.Close(), fault.errno)
			soon(t, "a flush after the close", func() bool { return strings.Count(m.Log(math.MaxInt), "a flush failed") >= 2 })
			wantWords(t, m.Log(math.MaxInt), fault.cause)
			fault.end()
			soon(t, "the end of the outage", func() bool { return syncPath(m.Dir) == nil || strings.Contains(m.Log(math.MaxInt), "were lost") })
			wantObjectBytes(t, admin, bucket, "f", []byte("first"+text))
		})
	}
}

func TestMountWaitsOutAnotherClusterAtItsEndpoint(t *testing.T) {
	n, empty := startNode(t, "-partitions", "1"), startNode(t, "-partitions", "1")
	var behind atomic.Pointer[harness.Node]
	behind.Store(n)
	proxy := httptest.NewServer(&httputil.ReverseProxy{FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) { inspectedTo(behind.Load().API)(r) }})
	t.Cleanup(proxy.Close)
	start := func(ctx context.Context, binary, _, target, at string, args ...string) (*harness.Mount, error) {
		return harness.StartMount(ctx, binary, proxy.URL, target, at, args...)
	}
	for _, crashes := range []bool{false, true} { // a successor gets its first response from the other cluster
		bucket := ownBucket(t, n)
		m := keep(t, mountBy(t, start, n, bucket, "--hard"))
		f := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_WRONLY)
		if behind.Store(empty); crashes {
			m.crash()
		}
		closed := make(chan error, 1)
		go func() {
			_, err := f.WriteString("text")
			closed <- errors.Join(err, f.Close())
		}()
		soon(t, "the cause", func() bool { return len(closed) > 0 || strings.Contains(m.Log(math.MaxInt), "another cluster") })
		behind.Store(n)
		check(t, <-closed)
		wantObjectBytes(t, client(t, n, api.ClientOptions{}), bucket, "f", []byte("text"))
	}
}
