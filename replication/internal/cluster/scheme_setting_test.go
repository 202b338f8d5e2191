package cluster_test

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestNewBucketsGetTheSchemeOfTheSettings(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := NodesOf(t, 4, 3, 2), t.Context()
		n := nodes[0]
		set := func(data, parity int) (object.Scheme, error) {
			scheme, err := object.NewScheme(data, parity)
			Must(t, err)
			_, err = n.Configure(ctx, func(s *replication.Settings) { s.Scheme, s.GoneAfter = scheme, 5*time.Second })
			return scheme, err
		}
		wantScheme := func(name string, o replication.BucketOptions, want object.Scheme) {
			t.Helper()
			b, err := nodes[1].MakeBucket(ctx, name, o)
			if err != nil || b.Scheme != want {
				t.Fatalf("bucket %s has %s, want %s: %v", name, b.Scheme, want, err)
			}
		}
		_, err := set(4, 2)
		assert.Kind(t, err, object.KindInvalid)
		wantScheme("before", replication.BucketOptions{}, object.DefaultScheme)
		shards, err := set(2, 2)
		Must(t, err)
		wantScheme("after", replication.BucketOptions{}, shards)
		wantScheme("chosen", replication.BucketOptions{HasScheme: true}, object.DefaultScheme)

		Must(t, nodes[3].Close())
		AwaitOverview(t, n, "n4 to be gone", func(o *replication.Overview) bool { return NodeIn(o, "n4").State == "gone" })
		wantScheme("degraded", replication.BucketOptions{}, shards)
		Must(t, PutSize(n, ctx, "degraded", "file", 1<<20))
	})
}
