package main

import (
	"net/http"
	"net/http/httptest"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// newFakeNode starts a server whose responses the client accepts as those of a node.
func newFakeNode(h http.Handler) *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderCluster, "test")
		h.ServeHTTP(w, r)
	}))
}
