package queue

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// proxiedNode replays results by token, as a node does. Its proxy ends the first request with 502, and
// passes only two calls at a time in the next ones.
type proxiedNode struct {
	appliesFirst bool
	limitedFor   int // requests
	requests     int
	results      map[string]int
	applied      []api.ID
}

func (n *proxiedNode) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	var b api.Batch
	w, err := httptest.NewRecorder(), json.NewDecoder(r.Body).Decode(&b)
	n.requests++
	switch token := r.Header.Get(api.HeaderSeq); {
	case n.requests == 1:
		if n.appliesFirst {
			n.apply(token, b)
		}
		w.WriteHeader(http.StatusBadGateway)
	case n.requests <= n.limitedFor && len(b.Calls) > 2:
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	default:
		w.Header().Set(api.HeaderCluster, "test")
		err = json.NewEncoder(w).Encode(n.apply(token, b))
	}
	return w.Result(), err
}

func (n *proxiedNode) apply(token string, b api.Batch) api.BatchApplied {
	if n.results[token] == 0 {
		n.results[token] = len(b.Calls)
		for _, call := range b.Calls {
			n.applied = append(n.applied, call.Inode)
		}
	}
	out := api.BatchApplied{Calls: min(n.results[token], len(b.Calls)), Entry: 1}
	if n.results[token] == len(b.Calls) {
		out.Index = out.Entry
	}
	return out
}

func (noOwner) Committing(Commit)                                 {}
func (noOwner) Committed(Commit) map[object.InodeID]api.SeenState { return nil }

func TestHalvedBatchAppliesEachCallOnce(t *testing.T) {
	const attempts = 20
	for _, node := range []*proxiedNode{{limitedFor: attempts}, {appliesFirst: true, limitedFor: attempts / 2}} {
		node.results = map[string]int{}
		c, err := api.NewClient([]string{"127.0.0.1:1"}, api.ClientOptions{HTTPClient: &http.Client{Transport: node}, Retries: -1})
		if err != nil {
			t.Fatal(err)
		}
		q := unsent(Options{Cluster: c, Monitor: op.NewMonitor(func() (context.Context, func()) { return t.Context(), func() {} }),
			Keep: func(ctx context.Context) (context.Context, func()) {
				ctx, token := c.Keep(ctx)
				return ctx, token.Done
			}})
		q.Monitor.Lock()
		want := []api.ID{1, 2, 3, 4, 5, 6, 7, 8}
		for _, id := range want {
			q.Push("", &Call{BatchCall: api.BatchCall{Op: api.BatchCreate, Inode: id}})
		}
		q.Seal()
		b := q.batches[0]
		for len(b.calls) > 0 && node.requests < attempts {
			err = q.sendBatch(b)
		}
		if len(b.calls) > 0 || !slices.Equal(node.applied, want) {
			t.Errorf("%d were applied, and %d calls are left: %v", node.applied, len(b.calls), err)
		}
		q.Monitor.Unlock()
	}
}
