package integration

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// olderCluster is a node under a chosen cluster ID. As in 0.4.0, it names no former IDs.
type olderCluster struct {
	node *harness.Node
	id   string
}

func (c *olderCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	proxy := httputil.ReverseProxy{FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: c.node.API})
			if r.In.Header.Get(api.HeaderCluster) == c.id {
				r.Out.Header.Del(api.HeaderCluster)
			}
		},
		ModifyResponse: func(resp *http.Response) error {
			resp.Header.Set(api.HeaderCluster, c.id)
			resp.Header.Del(api.HeaderFormerClusters)
			return nil
		}}
	proxy.ServeHTTP(w, r)
}

func TestMountTellsTheRecoveryOfOlderNodesFromAnotherCluster(t *testing.T) {
	n, unrelated := startNode(t, "-partitions", "1"), startNode(t, "-partitions", "1")
	var behind atomic.Pointer[olderCluster]
	var endpoints []string
	for _, name := range []string{"one", "two"} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { behind.Load().ServeHTTP(w, r) }))
		t.Cleanup(proxy.Close)
		endpoints = append(endpoints, proxy.URL)
		t.Run(name, func(t *testing.T) {
			start := func(ctx context.Context, binary, _, _, at string, args ...string) (*harness.Mount, error) {
				// Every cluster has the directory of all buckets, under the same number.
				return harness.StartMount(ctx, binary, strings.Join(endpoints, ","), "", at, args...)
			}
			behind.Store(&olderCluster{n, "first"})
			bucket := ownBucket(t, n)
			m := keep(t, mountBy(t, start, n, bucket))
			f := openUntilEnd(t, m.Dir+"/"+bucket+"/f", os.O_CREATE|os.O_WRONLY)
			check(t, f.Sync())
			write := func() {
				_, err := f.WriteString("text")
				check(t, err)
			}
			write()
			behind.Store(&olderCluster{unrelated, "unrelated"})
			wantFailure(t, "an upgrade", m.tryUpgrade(""), "same cluster")
			behind.Store(&olderCluster{n, "first"})
			check(t, f.Sync())

			behind.Store(&olderCluster{n, "recovered"})
			if len(endpoints) > 1 {
				m.upgrade()
			}
			write()
			check(t, f.Sync())
			wantObjectBytes(t, client(t, n, api.ClientOptions{}), bucket, "f", []byte("texttext"))
		})
	}
}
