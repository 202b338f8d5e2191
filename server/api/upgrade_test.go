package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// countedNode serves as a node does, and counts its requests.
func countedNode(t *testing.T, serve func(w http.ResponseWriter, request int32)) (url string, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(HeaderCluster, "test")
		serve(w, requests.Add(1))
	}))
	t.Cleanup(srv.Close)
	return srv.URL, requests
}

func respondWithKind(w http.ResponseWriter, kind object.Kind) {
	w.Header().Set(HeaderError, kind.String())
	w.WriteHeader(Status(kind))
}

func lackRoute(w http.ResponseWriter, _ int32) { respondWithKind(w, object.KindNotSupported) }

func clientOfEndpoints(t *testing.T, o ClientOptions, endpoints ...string) *Client {
	c, err := NewClient(endpoints, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestUpgradeCallsPassOverOldNodes(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(*Client) error{
		"show":   func(c *Client) error { _, err := c.Upgrade(t.Context()); return err },
		"hold":   func(c *Client) error { return c.HoldUpgrade(t.Context(), true) },
		"undo":   func(c *Client) error { return c.HoldUpgrade(t.Context(), false) },
		"finish": func(c *Client) error { return c.FinishUpgrade(t.Context()) },
	} {
		first, toFirst := countedNode(t, lackRoute)
		second, toSecond := countedNode(t, lackRoute)
		upgraded, _ := countedNode(t, func(w http.ResponseWriter, request int32) {
			if request == 2 {
				respondWithKind(w, object.KindUnavailable)
				return
			}
			io.WriteString(w, `{"state": "mixed"}`)
		})
		if err := call(clientOfEndpoints(t, ClientOptions{Retries: -1}, first, second, upgraded)); err != nil {
			t.Errorf("%s without retries: %v", name, err)
		}
		if err := call(clientOfEndpoints(t, ClientOptions{}, first, upgraded, second)); err != nil {
			t.Errorf("%s while the upgraded node fails once: %v", name, err)
		}
		err := call(clientOfEndpoints(t, ClientOptions{}, first, second))
		if !object.IsKind(err, object.KindNotSupported) || !strings.Contains(err.Error(), "0.4.0 or later") {
			t.Errorf("%s with only old nodes: %v", name, err)
		}
		if toFirst.Load() != 3 || toSecond.Load() != 3 {
			t.Errorf("three calls of %s sent the old nodes %d and %d requests", name, toFirst.Load(), toSecond.Load())
		}
	}
}

func TestCheckOfAnOldNodeReportsUncomparedReplicas(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]struct{ replicas, uncompared int }{
		`{"node": "n1", "ok": true}`:                {0, 1},
		`{"node": "n1", "ok": true, "replicas": 0}`: {0, 0},
		`{"node": "n1", "ok": true, "replicas": 9}`: {9, 0},
	} {
		url, _ := countedNode(t, func(w http.ResponseWriter, _ int32) { io.WriteString(w, body) })
		r, err := clientOfEndpoints(t, ClientOptions{}, url).Check(t.Context())
		if err != nil || !r.OK || r.Replicas != want.replicas || len(r.Uncompared) != want.uncompared {
			t.Errorf("%s: %+v, %v", body, r, err)
		}
	}
}
