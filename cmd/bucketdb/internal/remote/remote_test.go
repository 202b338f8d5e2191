package remote

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestAdvertisedURLKeepsTheScheme(t *testing.T) {
	t.Parallel()
	for via, want := range map[string]string{"a:1": "http://b:2", "https://a:1/": "https://b:2", "HTTPS://a:1": "HTTPS://b:2"} {
		if got := AdvertisedURL(api.ClusterNode{API: "b:2"}, via); got != want {
			t.Errorf("through %s: %s, want %s", via, got, want)
		}
	}
}

func TestListMergesPrefixesAcrossPages(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "a", "a.b", "a/x", "b/y", "c")
	paged := n.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		q := r.URL.Query()
		q.Set("limit", "3")
		r.URL.RawQuery = q.Encode()
		node.ServeHTTP(w, r)
	})
	var got []api.Name
	for obj, err := range List(t.Context(), paged.Client, Location{Bucket: "box"}, "/") {
		n.Check(err)
		got = append(got, obj.Key)
	}
	if want := []api.Name{"a", "a.b", "a/", "b/", "c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRemoveTreeSparesKeysThatShareItsPrefix(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "a", "a/b/", "a/b/c", "ab")
	n.Check(RemoveTree(t.Context(), n.Client, Location{"box", "a"}))
	if err := RemoveTree(t.Context(), n.Client, Location{"box", "a"}); !object.IsKind(err, object.KindNotFound) || n.Keys("box") != "ab" {
		t.Errorf("the bucket has %q, and a second removal returned %v", n.Keys("box"), err)
	}
}

func TestUnknownSizeOfABucketIsAnError(t *testing.T) {
	n := testnode.New(t).Through(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set(api.HeaderCluster, "test")
		_ = json.NewEncoder(w).Encode(api.Bucket{Name: "box"})
	})
	if _, err := bucketBytes(t.Context(), n.Client, "box", 0); !object.IsKind(err, object.KindUnavailable) {
		t.Errorf("with no time to retry: %v", err)
	}
}
