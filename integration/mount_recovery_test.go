package integration

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// disguise is a node under a chosen cluster ID, or an outage if it has no node.
type disguise struct {
	node   *harness.Node
	id     string
	former []string

	changes atomic.Int64 // that it has passed on to be applied
}

// endpointOf returns the URL of a server that shows the present disguise.
func endpointOf(t *testing.T, behind *atomic.Pointer[disguise]) string {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { behind.Load().ServeHTTP(w, r) }))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// mountAllThrough mounts the directory of all buckets, which every cluster has under the same number.
func mountAllThrough(t *testing.T, n *harness.Node, endpoints ...string) keptMount {
	return keep(t, mountBy(t, func(ctx context.Context, binary, _, _, at string, args ...string) (*harness.Mount, error) {
		return harness.StartMount(ctx, binary, strings.Join(endpoints, ","), "", at, args...)
	}, n, ""))
}

func (c *disguise) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if c.node == nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	isProbe := r.Header.Get(api.HeaderHolder) == strings.Repeat("f", 32) // the empty claim by which a mount checks the protocol
	if id := r.Header.Get(api.HeaderCluster); r.Method != http.MethodGet && !isProbe && (id == c.id || id == "") {
		c.changes.Add(1)
	}
	proxy := httputil.ReverseProxy{FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			inspectedTo(c.node.API)(r)
			if r.In.Header.Get(api.HeaderCluster) == c.id {
				r.Out.Header.Del(api.HeaderCluster)
			}
		},
		ModifyResponse: func(resp *http.Response) error {
			resp.Header.Set(api.HeaderCluster, c.id)
			resp.Header[api.HeaderFormerClusters] = c.former
			return nil
		}}
	proxy.ServeHTTP(w, r)
}

func TestMountIsNotHandedToAnotherCluster(t *testing.T) {
	n, unrelated := startNode(t, "-partitions", "1"), startNode(t, "-partitions", "1")
	var behind atomic.Pointer[disguise]
	behind.Store(&disguise{node: n, id: "first"})
	bucket := ownBucket(t, n)
	m := mountAllThrough(t, n, endpointOf(t, &behind))
	f := openUntilEnd(t, m.Dir+"/"+bucket+"/f", os.O_CREATE|os.O_WRONLY)
	check(t, f.Sync())
	writeText(t, f, "text")
	behind.Store(&disguise{node: unrelated, id: "unrelated"})
	wantFailure(t, "an upgrade", m.tryUpgrade(""), "same cluster")
	behind.Store(&disguise{node: n, id: "first"})
	check(t, f.Sync())
	wantObjectBytes(t, client(t, n, api.ClientOptions{}), bucket, "f", []byte("text"))
}

func TestSuccessorDoesNotReturnToNodesThatARecoveryHasGivenUp(t *testing.T) {
	n := startNode(t, "-partitions", "1")
	eitherWay(t, func(t *testing.T, replace func(keptMount)) {
		var lost, survivor atomic.Pointer[disguise]
		first := &disguise{node: n, id: "first", former: []string{""}}
		lost.Store(first)
		survivor.Store(first)
		bucket := ownBucket(t, n)
		m := mountAllThrough(t, n, endpointOf(t, &lost), endpointOf(t, &survivor))
		f := openUntilEnd(t, m.Dir+"/"+bucket+"/f", os.O_CREATE|os.O_WRONLY)

		lost.Store(&disguise{})
		survivor.Store(&disguise{node: n, id: "recovered", former: []string{"first"}})
		writeText(t, f, "text")
		check(t, f.Sync())

		returned := &disguise{node: n, id: "first", former: []string{""}}
		lost.Store(returned)
		for range 2 {
			replace(m)
			writeText(t, f, "text")
			check(t, f.Sync())
		}
		if changes := returned.changes.Load(); changes > 0 {
			t.Errorf("the old cluster has got %d changes", changes)
		}
	})
}
