package server

import (
	"crypto/rand"
	"encoding/json"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

func TestLoadCountsClientTraffic(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.want(201, "PUT", "/objects/assets/a", strings.Repeat("x", 100_000))
		f.want(200, "GET", "/objects/assets/a", "")
		eventually(t, "the upload and the download", func() bool { // they are recorded after the response
			type point struct{ Requests, Sent, Received, P99 float64 }
			var history struct {
				Points   []point
				Problems []string
			}
			if err := json.Unmarshal([]byte(f.want(200, "GET", "/cluster/load", "").body), &history); err != nil || history.Problems != nil {
				t.Fatalf("%+v, %v", history, err)
			}
			var sum point
			for _, p := range history.Points {
				sum.Requests, sum.Sent, sum.Received, sum.P99 = sum.Requests+p.Requests, sum.Sent+p.Sent, sum.Received+p.Received, sum.P99+p.P99
			}
			// There were three requests, each in at most two points of at least ten seconds.
			if sum.Requests > 0.61 {
				t.Fatalf("monitoring counts as load: %+v", sum)
			}
			return sum.Sent >= 4999 && sum.Received >= 4999 && sum.P99 > 0
		})
		for _, path := range []string{"/cluster", "/cluster/load", "/login"} {
			if isLoad(path, rest.Counted) {
				t.Errorf("%s counts as load", path)
			}
		}
	})
}

func TestStoredCountsOnlyTheNodesFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		stored := func() api.Stored {
			var list api.Nodes
			if err := json.Unmarshal([]byte(f.want(200, "GET", "/cluster/nodes", "").body), &list); err != nil {
				t.Fatal(err)
			}
			return list.Nodes[0].Stored
		}
		eventually(t, "the first measurement", func() bool { return stored() != api.Stored{} })
		data := make([]byte, 1<<20)
		rand.Read(data)
		f.want(201, "PUT", "/objects/assets/a", string(data))
		if s := stored(); s.ChunkBytes < 1<<20 || s.ChunkBytes > 2<<20 || s.MetadataBytes <= 0 || s.MetadataBytes > 128<<20 {
			t.Errorf("with 1 MiB stored: %+v", s)
		}
		if page := f.want(200, "GET", "/metrics", "").body; !strings.Contains(page, `bucketdb_stored_bytes{kind="chunks"} 1.`) {
			t.Error("the metrics lack the stored bytes")
		}
	})
}
