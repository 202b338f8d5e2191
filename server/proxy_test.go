package server

import (
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestForwardedRequestsNeedAuthenticationOrConsent(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		opts Options
		want int
	}{{Options{}, 403}, {Options{AllowAnonymous: true}, 200}, {Options{RequireAuth: true}, 200}} {
		s, err := New(nil, tc.opts)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Proto", "X-Real-IP", "Via"} {
			r, w := httptest.NewRequest("GET", "http://localhost/healthz", nil), httptest.NewRecorder()
			r.Header.Set(name, "x")
			s.Handler().ServeHTTP(w, r)
			if w.Code != tc.want || w.Code == 403 && !strings.Contains(w.Body.String(), "--allow-anonymous") {
				t.Errorf("%s with %+v: %d %s", name, tc.opts, w.Code, w.Body)
			}
		}
	}
}

func TestRewrittenPathNeverReachesAnotherObject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{AllowAnonymous: true})
		f.want(201, "PUT", "/objects/assets/a/b", "first")
		// Like nginx with "location /store/ { proxy_pass http://node/; }".
		proxy := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.URL.Path, r.URL.RawPath = path.Clean(strings.TrimPrefix(r.URL.Path, "/store")), ""
			f.s.Handler().ServeHTTP(w, r)
		}))
		c := clientAt(t, proxy.URL+"/store", api.ClientOptions{})
		ctx := t.Context()
		for _, key := range []string{"a//b", "/a/b", "a/./b", "a/x/../b", "a/b/", "../assets/a/b", "../../buckets/assets"} {
			_, put := c.Put(ctx, "assets", key, strings.NewReader("second"), api.PutOptions{})
			_, head := c.Head(ctx, "assets", key, api.Conditions{})
			for _, err := range []error{put, head, c.Delete(ctx, "assets", key, api.Conditions{})} {
				if !object.IsKind(err, object.KindInvalid) {
					t.Errorf("%q: %v", key, err)
				}
			}
		}
		if got := f.want(200, "GET", "/objects/assets/a/b", "").body; got != "first" {
			t.Errorf("a/b is %q", got)
		}
		if _, err := c.Put(ctx, "assets", "a/ü +%2F?", strings.NewReader("x"), api.PutOptions{}); err != nil {
			t.Errorf("a key that was only encoded differently: %v", err)
		}
	})
}

func TestEventStreamTurnsOffProxyBuffering(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		resp, err := f.http.Get("http://" + f.addr + "/events")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.Header.Get("X-Accel-Buffering") != "no" || !strings.Contains(resp.Header.Get("Cache-Control"), "no-transform") {
			t.Error(resp.Header)
		}
	})
}
