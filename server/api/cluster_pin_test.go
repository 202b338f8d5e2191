package api

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A client of several nodes stays with the cluster that answered first: a node that was
// wiped and has founded one of its own is passed over, and told so before it does anything.
func TestOneClusterOnly(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var strange, served atomic.Int64
		node := func(cluster string, fail *atomic.Bool) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set(HeaderCluster, cluster)
				if want := r.Header.Get(HeaderCluster); fail.Load() || want != "" && want != cluster {
					if want != cluster {
						strange.Add(1)
					}
					refuse(w, object.KindUnavailable)
					return
				}
				served.Add(1)
				_, _ = w.Write([]byte(`{"name":"b"}`))
			}
		}
		var down, never atomic.Bool
		c := newTestClient(t, node("one", &down), node("two", &never), node("one", &never))
		if _, err := c.Bucket(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		down.Store(true)
		if _, err := c.Bucket(t.Context(), "b"); err != nil || strange.Load() != 1 || served.Load() != 2 {
			t.Errorf("%v; %d refused, %d served", err, strange.Load(), served.Load())
		}
	})
}

// A call that takes as long as an object is large is not broken off by the time that a
// short one has, to begin anew elsewhere.
func TestSlowCallsAreNotBrokenOff(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var asked atomic.Int64
		slow := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/readyz" && asked.Add(1) == 1 {
				time.Sleep(slowAnswer - time.Second)
			}
			_, _ = w.Write([]byte(`{}`))
		}
		c := newTestClient(t, slow, slow)
		if _, err := c.CompleteUpload(t.Context(), "b", "k", "u", nil, Conditions{}); err != nil || asked.Load() != 1 {
			t.Errorf("asked %d times: %v", asked.Load(), err)
		}
	})
}
