package api

import (
	"fmt"
	"math"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func refuseAs(w http.ResponseWriter, status int, kind object.Kind) {
	w.Header().Set(HeaderError, kind.String())
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"kind":%q,"message":"refused"}`, kind)
}

func TestFenceWaitsForABusyNodeButNotForAnAbsentOne(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var requests atomic.Int32
		older := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			refuseAs(w, http.StatusNotFound, object.KindNotSupported)
		}))
		away := newNode(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
		busy := newNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost && requests.Add(1) <= maxMisses+1 {
				refuseAs(w, http.StatusServiceUnavailable, object.KindUnavailable)
			}
		}))
		fence := func(urls ...string) error {
			return clientAt(t, urls, ClientOptions{Retries: math.MaxInt}).FenceSession(t.Context(), object.ClientID{1}, 1)
		}
		if err := fence(older.URL, away.URL, busy.URL); err != nil {
			t.Errorf("with an upgraded node: %v", err)
		}
		if err := fence(away.URL, older.URL); !object.IsKind(err, object.KindNotSupported) {
			t.Errorf("without one: %v", err)
		}
		if err := fence(away.URL); !object.IsKind(err, object.KindUnavailable) {
			t.Errorf("in an outage: %v", err)
		}
	})
}
