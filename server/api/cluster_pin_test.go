package api

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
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

// A mount's calls only time out after a recovery, so its log has to say why.
func TestClientLogsAnotherClusterOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var recovered atomic.Bool
		node := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if w.Header().Set(HeaderCluster, "old"); recovered.Load() {
				w.Header().Set(HeaderCluster, "new")
				refuse(w, object.KindUnavailable)
				return
			}
			_, _ = w.Write([]byte(`{"name":"b"}`))
		})
		var log strings.Builder
		c := clientAt(t, []string{newNode(t, node).URL, newNode(t, node).URL}, ClientOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if _, err := c.Bucket(t.Context(), "b"); err != nil || log.Len() > 0 {
			t.Fatalf("%v, and the log has %q", err, &log)
		}
		recovered.Store(true)
		if _, err := c.Bucket(t.Context(), "b"); err == nil || strings.Count(log.String(), "another cluster") != 1 {
			t.Errorf("%v, and the log has %q", err, &log)
		}
	})
}

func TestClientChangesItsClusterOnlyThroughARecovery(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, test := range []struct {
			endpoints int
			former    string
			follows   bool
		}{{1, "", false}, {1, "older", false}, {1, "older old", true}, {2, "older", false}, {2, "old", true}} {
			var replaced, applied atomic.Bool
			node := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if w.Header().Set(HeaderCluster, "old"); !replaced.Load() {
					return
				}
				if w.Header().Set(HeaderCluster, "new"); r.Header.Get(HeaderCluster) == "old" {
					w.Header().Set(HeaderFormerClusters, test.former)
					refuse(w, object.KindUnavailable)
					return
				}
				applied.Store(true)
			}))
			c := clientAt(t, slices.Repeat([]string{node.URL}, test.endpoints), ClientOptions{})
			if err := c.Delete(t.Context(), "b", "k", Conditions{}); err != nil {
				t.Fatal(err)
			}
			replaced.Store(true)
			start := time.Now()
			err := c.Delete(t.Context(), "b", "k", Conditions{})
			if applied.Load() != test.follows || (err == nil) != test.follows {
				t.Errorf("%+v: %v; applied: %t", test, err, applied.Load())
			}
			if err != nil && (!strings.Contains(err.Error(), "another cluster") || time.Since(start) > 100*sim.Latency) {
				t.Errorf("%+v: %v after %v", test, err, time.Since(start))
			}
		}
	})
}
