package remote

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// filled returns a node whose bucket "box" has a number of objects.
func filled(t *testing.T, objects int, versioned bool) testnode.Node {
	n := testnode.New(t)
	if versioned {
		_, err := n.Client.SetVersioning(t.Context(), "box", true)
		n.Check(err)
	}
	var g errgroup.Group
	g.SetLimit(32)
	for i := range objects {
		g.Go(func() error {
			_, err := n.Client.Put(t.Context(), "box", fmt.Sprint(i%3, "/", i), strings.NewReader(""), api.PutOptions{})
			return err
		})
	}
	n.Check(g.Wait())
	return n
}

func wantNoBox(n testnode.Node) {
	n.Helper()
	if _, err := n.Client.Bucket(n.Context(), "box"); !object.IsKind(err, object.KindBucketNotFound) {
		n.Errorf("the bucket is still there: %v", err)
	}
}

func refuse(w http.ResponseWriter, status int, kind object.Kind) {
	w.Header().Set(api.HeaderError, kind.String())
	w.WriteHeader(status)
}

func isBulk(r *http.Request) bool { return r.URL.Path == "/buckets/box/delete" }

func TestRemoveBucketSendsTwoRequestsForAPage(t *testing.T) {
	for _, c := range []struct {
		objects   int
		versioned bool
		requests  int64
	}{{150, false, 4}, {1500, false, 6}, {150, true, 7}, {1500, true, 13}} {
		t.Run(fmt.Sprintf("%d objects, versioned %v", c.objects, c.versioned), func(t *testing.T) {
			n := filled(t, c.objects, c.versioned)
			var requests atomic.Int64
			counted := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
				if strings.Contains(r.URL.Path, "/box") {
					requests.Add(1)
				}
				node.ServeHTTP(w, r)
			})
			n.Check(RemoveBucket(t.Context(), counted.Client, "box"))
			if wantNoBox(n); requests.Load() > c.requests {
				t.Errorf("it took %d requests, want at most %d", requests.Load(), c.requests)
			}
		})
	}
}

func TestRemoveBucketDeletesNothingWithoutTheOwnerRole(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	n, node := testnode.Start(t, "", server.Options{RequireAuth: true})
	root, err := auth.EnsureRoot(ctx, node, nil, t.TempDir())
	n.Check(err)
	n = n.As(api.Credentials{AccessKey: root.ID, SecretKey: root.Secret})
	_, err = n.Client.CreateBucket(ctx, "box", "")
	n.Check(err)
	n.Put("box", "a", "d/b")
	n.Check(n.Client.AddUser(ctx, "ana"))
	n.Check(n.Client.Grant(ctx, "ana", api.Grant{Bucket: "box", Role: "write"}))
	writer, err := n.Client.AddKey(ctx, "ana", "")
	n.Check(err)

	if err := RemoveBucket(ctx, n.As(writer).Client, "box"); !object.IsKind(err, object.KindPermission) {
		t.Errorf("got %v, want a refusal", err)
	}
	if keys := n.Keys("box"); keys != "a d/b" {
		t.Errorf("the bucket has the keys %q", keys)
	}
}

func TestInterruptedRemoveBucketRepeatsNothing(t *testing.T) {
	const objects = 25
	n := filled(t, objects, true)
	var items, requests atomic.Int64
	flaky := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		switch {
		case r.Method == "GET" && strings.HasPrefix(r.URL.Path, "/buckets/box/"):
			r.URL.RawQuery += "&limit=10"
		case isBulk(r) && requests.Add(1)%2 == 0:
			refuse(w, http.StatusBadRequest, object.KindInvalid)
			return
		case isBulk(r):
			var in api.BulkDeletion
			body, _ := io.ReadAll(r.Body)
			_ = json.Unmarshal(body, &in) // the count would be wrong
			items.Add(int64(len(in.Items)))
			r.Body = io.NopCloser(bytes.NewReader(body))
		case strings.HasPrefix(r.URL.Path, "/objects/"):
			items.Add(1)
		}
		node.ServeHTTP(w, r)
	})
	runs := 1
	for ; RemoveBucket(t.Context(), flaky.Client, "box") != nil && runs < 20; runs++ {
	}
	if wantNoBox(n); runs < 5 || items.Load() != 3*objects { // the object, its version and its marker
		t.Errorf("%d runs have sent %d deletions, want %d", runs, items.Load(), 3*objects)
	}
}

func TestRemoveBucketWorksWhereBulkDeletionIsDenied(t *testing.T) {
	n := filled(t, 5, true)
	for range 6 { // its versions span pages, so one of them becomes current again
		n.Put("box", "key")
	}
	var asked atomic.Int64
	denying := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if isBulk(r) {
			asked.Add(1)
			refuse(w, http.StatusForbidden, object.KindPermission)
			return
		}
		if strings.HasSuffix(r.URL.Path, "/versions") {
			r.URL.RawQuery += "&limit=4"
		}
		node.ServeHTTP(w, r)
	})
	n.Check(RemoveBucket(t.Context(), denying.Client, "box"))
	if wantNoBox(n); asked.Load() != 1 {
		t.Errorf("it has tried the route %d times", asked.Load())
	}
}
