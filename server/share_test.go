package server

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// TestShare: whoever has the link reads the one object, until it expires or the key behind it ends.
func TestShare(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		ana := f.user("ana")
		if err := f.client.Grant(t.Context(), "ana", api.Grant{Bucket: "assets", Role: "read"}); err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{"a b/ü+?#%.txt", "a//..//b"} {
			target := "/objects/assets/" + api.EscapeKey(key)
			f.want(201, "PUT", target, "hello", as(f.root))
			link := func(who api.Credentials) (s api.Share) {
				t.Helper()
				if err := json.Unmarshal([]byte(f.want(200, "POST", target+"?share=60", "", as(who)).body), &s); err != nil {
					t.Fatal(err)
				}
				return s
			}
			s := link(ana)
			if left := time.Until(s.Expires); left < 59*time.Second || left > time.Minute {
				t.Errorf("it expires in %v", left)
			}
			if a := f.want(200, "GET", s.Path, ""); a.body != "hello" {
				t.Errorf("the link gives %q", a.body)
			}
			f.want(401, "PUT", s.Path, "changed")
			f.want(401, "GET", strings.Replace(s.Path, "Expires=60", "Expires=600", 1), "")
		}
		f.want(404, "POST", "/objects/assets/nothing?share=60", "", as(ana))
		f.want(201, "PUT", "/objects/assets/dir/", "", as(f.root))
		f.want(400, "POST", "/objects/assets/dir/?share=60", "", as(ana))
		f.want(400, "POST", "/objects/assets/x?share=604801", "", as(ana))
		f.want(401, "POST", "/objects/assets/x?share=60", "")

		f.want(201, "PUT", "/objects/assets/x", "hello", as(f.root))
		var s api.Share
		if err := json.Unmarshal([]byte(f.want(200, "POST", "/objects/assets/x?share=60", "", as(ana)).body), &s); err != nil {
			t.Fatal(err)
		}
		if err := f.client.RemoveKey(t.Context(), "ana", ana.AccessKey); err != nil {
			t.Fatal(err)
		}
		f.want(401, "GET", s.Path, "")
	})
}

// TestShareOfAnOpenNode is the address itself, while root has no key to sign it with.
func TestShareOfAnOpenNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.want(201, "PUT", "/objects/assets/x", "hello")
		if a := f.want(200, "POST", "/objects/assets/x?share=60", ""); a.body != `{"path":"/objects/assets/x"}`+"\n" && a.body != `{"path":"/objects/assets/x"}` {
			t.Errorf("%q", a.body)
		}
	})
}
