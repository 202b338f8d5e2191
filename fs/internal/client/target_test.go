package client

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// refusesClaims is a node that refuses claims with a kind, and responds to all else with an empty object.
type refusesClaims object.Kind

func (kind refusesClaims) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if w.Header().Set(api.HeaderCluster, "test"); strings.HasSuffix(r.URL.Path, "/claim") {
		w.Header().Set(api.HeaderError, object.Kind(kind).String())
		w.WriteHeader(http.StatusBadRequest)
	}
	_, err := w.WriteString("{}")
	return w.Result(), err
}

func TestClusterBelowTheProtocolOf050IsRefused(t *testing.T) {
	for kind, refused := range map[object.Kind]bool{object.KindNotSupported: true, object.KindVersion: true, object.KindPermission: false} {
		c, err := api.NewClient([]string{"127.0.0.1:1"}, api.ClientOptions{HTTPClient: &http.Client{Transport: refusesClaims(kind)}, Retries: -1})
		if err != nil {
			t.Fatal(err)
		}
		running := Target{Backend: cluster.REST{Client: c}, Root: &object.Inode{ID: object.RootInode}}
		_, found := Find(t.Context(), running.Backend, "", "", time.Minute)
		for _, err := range []error{found, running.Verify(t.Context())} {
			if (err != nil) != refused || refused && !strings.Contains(err.Error(), "upgrade to 0.5.0") {
				t.Errorf("if claims fail with %s: %v", kind, err)
			}
		}
	}
}
