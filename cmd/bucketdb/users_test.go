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

func TestFailedUserAddLeavesNoUser(t *testing.T) {
	s := newSession(t)
	refusing := s.through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/keys") {
			r.Header.Set("Via", "1.1 proxy") // a node without credentials refuses that
		}
		node.ServeHTTP(w, r)
	})
	if code, _, _ := refusing.run("user", "add", "ana"); code == 0 {
		t.Fatal("the user is added without a key")
	}
	s.ok("user", "add", "ana")
}

func TestUserAddWarnsOfBucketsThatTheNameOwns(t *testing.T) {
	s := newSession(t)
	_, err := s.Client.CreateBucket(t.Context(), "left-behind", "ana")
	s.Check(err)
	for name, warned := range map[string]bool{"ana": true, "ben": false} {
		code, out, errs := s.run("user", "add", name)
		if code != 0 || strings.Contains(errs, "left-behind") != warned || strings.Contains(out, "left-behind") {
			t.Errorf("adding %s exits with %d: %s", name, code, errs)
		}
	}
}
