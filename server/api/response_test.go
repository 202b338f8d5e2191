package api

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// newNode starts a server whose responses are marked as those of a node.
func newNode(t testing.TB, h http.Handler) *httptest.Server {
	return sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(HeaderCluster, "test")
		h.ServeHTTP(w, r)
	}))
}

func TestForeignResponsesSayNothingAboutObjects(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, status := range []int{200, 204, 206, 301, 304, 404, 405, 409, 410, 412, 416, 500, 501} {
			proxy := sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set(HeaderRequestID, "proxies-set-this-too")
				w.WriteHeader(status)
				io.WriteString(w, `{"kind":"NotFound","message":"no route"}`)
			}))
			c := clientAt(t, []string{proxy.URL}, ClientOptions{Retries: -1})
			ctx := t.Context()
			errs := map[string]error{"Delete": c.Delete(ctx, "b", "k", Conditions{}), "Health": c.Health(ctx, 0)}
			_, errs["Head"] = c.Head(ctx, "b", "k", Conditions{})
			_, errs["Get"] = c.Get(ctx, "b", "k", GetOptions{})
			_, errs["Put"] = c.Put(ctx, "b", "k", strings.NewReader("x"), PutOptions{})
			_, errs["List"] = c.List(ctx, "b", ListOptions{})
			_, errs["ReadRange"] = c.ReadRange(ctx, 7, 0, make([]byte, 100), 0)
			_, errs["Diagnosis"] = c.Diagnosis(ctx)
			for op, err := range errs {
				if !object.IsKind(err, object.KindUnavailable) || !strings.Contains(err.Error(), "did not come from a BucketDB node") {
					t.Errorf("%s with a foreign %d: %v", op, status, err)
				}
			}
		}
	})
}

func TestClientFailsOverFromAProxyWithoutARoute(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		proxy := sim.HTTPServer(t, http.NotFoundHandler())
		node := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
		c := clientAt(t, []string{proxy.URL, node.URL}, ClientOptions{})
		if err := c.Delete(t.Context(), "b", "k", Conditions{}); err != nil {
			t.Error(err)
		}
	})
}

func TestMissingRouteNamesTheReleaseThatTheClientNeeds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for message, kind := range map[string]object.Kind{
			"there is nothing at /fs/inodes/7; GET /openapi.json lists what there is": object.KindNotFound,
			"there is nothing at /fs/inodes/7":                                        object.KindNotSupported,
			"GET is not allowed on /fs/inodes/7; use POST":                            object.KindNotSupported,
		} {
			c := newTestClient(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set(HeaderError, kind.String())
				w.WriteHeader(http.StatusNotFound)
				fmt.Fprintf(w, `{"kind":%q,"message":%q}`, kind, message)
			})
			if _, err := c.GetAttr(t.Context(), 7); !object.IsKind(err, object.KindNotSupported) || !strings.Contains(err.Error(), "0.5.0 or later") {
				t.Errorf("%s: %v", message, err)
			}
		}
	})
}
