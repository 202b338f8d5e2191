package integration

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os/exec"
	"sync/atomic"
	"testing"
)

// killer is a proxy that says when a number of requests have begun, so that a test can kill a process
// in the middle of its work.
type killer struct {
	t       *testing.T
	address string
	secure  *httptest.Server // the same proxy over TLS
	behind  atomic.Pointer[string]
	left    atomic.Int64
	due     chan struct{}
}

func startKiller(t *testing.T, behind string) *killer {
	k := &killer{t: t, due: make(chan struct{}, 1)}
	k.behind.Store(&behind)
	proxy := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", *k.behind.Load() },
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if k.left.Add(-1) == 0 {
			k.due <- struct{}{}
		}
		proxy.ServeHTTP(w, r)
	})
	front := httptest.NewServer(handler)
	k.address, k.secure = front.Listener.Addr().String(), httptest.NewTLSServer(handler)
	t.Cleanup(front.Close)
	t.Cleanup(k.secure.Close)
	return k
}

// run kills a command at its first-th request, and each next one step requests later, until one succeeds.
func (k *killer) run(first, step int64, command func() *exec.Cmd) {
	for requests := first; ; requests += step {
		k.left.Store(requests)
		cmd, ended := command(), make(chan error, 1)
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &out
		check(k.t, cmd.Start())
		go func() { ended <- cmd.Wait() }()
		select {
		case <-k.due:
			_ = cmd.Process.Kill() // it may have ended
			<-ended
		case err := <-ended:
			if err != nil || requests == first {
				k.t.Fatalf("%q, to be killed at request %d, has ended with %v:\n%s", cmd.Args[1:], requests, err, &out)
			}
			if k.left.Swap(0) <= 0 {
				<-k.due
			}
			return
		}
	}
}
