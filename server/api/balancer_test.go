package api

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

func TestClientLeavesASickNodeBehindALoadBalancer(t *testing.T) {
	for name, sickNode := range map[string]http.HandlerFunc{
		"frozen":  func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"cut off": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"faulty":  func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(HeaderFaulty, "1") },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				leaveSickNode(t, sickNode, false)
				leaveSickNode(t, sickNode, true)
			})
		})
	}
}

// leaveSickNode opens several connections to a node, which then gets sick. Later ones reach another.
func leaveSickNode(t *testing.T, sickNode http.HandlerFunc, slow bool) {
	var early sync.Map
	var sick atomic.Bool
	var served atomic.Int32
	balancer := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !sick.Load() {
			early.Store(r.RemoteAddr, true)
			time.Sleep(time.Second)
		} else if _, ok := early.Load(r.RemoteAddr); ok {
			served.Add(1)
			sickNode(w, r)
		}
		io.WriteString(w, "{}")
	}))
	c := clientAt(t, []string{balancer.URL}, ClientOptions{LoadBalancer: true})
	request := func() {
		if err := c.doJSON(t.Context(), &call{op: "cluster", method: "GET", path: "/cluster", slow: slow}, nil); err != nil {
			t.Error(err)
		}
	}
	var first sync.WaitGroup
	for range 10 {
		first.Go(request)
	}
	first.Wait()
	sick.Store(true)
	start := time.Now()
	for range 3 {
		request()
	}
	if took := time.Since(start); took > maxAnswerTimeout+time.Second || served.Load() != 1 {
		t.Errorf("slow=%v: three calls took %v, and the sick node got %d requests", slow, took, served.Load())
	}
}

func TestSlowCallFinishesBehindALoadBalancer(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		balancer := newNode(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _ = wait.Sleep(r.Context(), time.Minute) }))
		c := clientAt(t, []string{balancer.URL}, ClientOptions{LoadBalancer: true})
		if err := c.doJSON(t.Context(), &call{op: "cluster", method: "GET", path: "/cluster", slow: true}, nil); err != nil {
			t.Error(err)
		}
	})
}
