package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Who replaces their own key and loses the answer has the new one all the same: the second attempt comes with the old key, and is refused.
func TestARotatedKeyIsNotLost(t *testing.T) {
	var sent atomic.Pointer[api.NewKey]
	s := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_ = json.NewEncoder(w).Encode(api.Users{Users: []api.User{{Name: "ana", Keys: []api.AccessKey{{ID: "old-key"}}}}})
			return
		}
		var k api.NewKey
		if err := json.NewDecoder(r.Body).Decode(&k); err != nil {
			t.Error(err)
		}
		sent.Store(&k)
		kind := object.KindUnauthenticated
		w.Header().Set(api.HeaderError, kind.String())
		w.WriteHeader(api.Status(kind))
		_ = json.NewEncoder(w).Encode(api.Problem{Kind: kind.String(), Message: "unknown"})
	}))
	defer s.Close()
	code, _, errs := command(t, s.URL, "key", "rotate", "old-key")
	k := sent.Load()
	if code == 0 || k == nil || k.Instead != "old-key" || !strings.Contains(errs, k.AccessKey) || !strings.Contains(errs, k.SecretKey) {
		t.Errorf("%d, %+v: %s", code, k, errs)
	}
}
