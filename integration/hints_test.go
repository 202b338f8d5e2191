package integration

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestClientReachesLeaders counts the requests that arrive at a node that does not lead their
// partition. The client knows the nodes by other addresses than the cluster does.
func TestClientReachesLeaders(t *testing.T) {
	need.Long(t)
	t.Parallel()
	var file atomic.Uint64 // that the requests are about
	var hops, elsewhere atomic.Int32
	var endpoints []string
	nodes := threeServed(t)
	for i, n := range nodes {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/healthz":
			case !n.node.Leads(object.InodeID(file.Load())):
				hops.Add(1)
			case i > 0:
				elsewhere.Add(1)
			}
			n.srv.Handler().ServeHTTP(w, r)
		}))
		t.Cleanup(srv.Close)
		endpoints = append(endpoints, srv.URL)
	}
	c, err := api.NewClient(endpoints, api.ClientOptions{})
	check(t, err)
	t.Cleanup(c.Close)
	ctx := t.Context()
	_, err = c.CreateBucket(ctx, "box", "")
	check(t, err)
	o, err := c.Put(ctx, "box", "a/b/key", strings.NewReader("x"), api.PutOptions{})
	check(t, err)
	ino := object.InodeID(o.Inode)
	file.Store(uint64(ino))

	for _, leader := range []string{"n2", "n3"} {
		check(t, harness.Poll(ctx, settleTime, func() error {
			if _, err := nodes[0].node.TransferLeadership(ctx, ino.Partition(), leader, settleTime); err != nil {
				return err
			}
			hops.Store(0)
			elsewhere.Store(0)
			_, head := c.Head(ctx, "box", "a/b/key", api.Conditions{})
			_, read := c.ReadRange(ctx, ino, 0, make([]byte, 1), 0)
			_, change := c.SetAttr(ctx, ino, api.SetAttr{Mode: new(uint32(0o600))})
			if hops.Load() > 0 || elsewhere.Load() != 3 {
				return fmt.Errorf("%d requests missed the leader %s, and %d reached it", hops.Load(), leader, elsewhere.Load())
			}
			return errors.Join(head, read, change)
		}))
	}
}
