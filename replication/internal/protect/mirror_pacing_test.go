package protect_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// With a slow disk a round outlasts the interval, and each of its snapshots aborts the renames in progress.
func TestLateRoundsLeaveTimeForRenames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, _ := newPair(t, single)
		source.put("a/left/f", nil)
		source.put("b/right/f", nil)
		often := settings()
		often.EverySeconds = 1
		_, err := source.admin.SetMirror(t.Context(), bucket, often)
		Must(t, err)
		source.awaitSent()
		source.Nodes[0].Disk.SetSyncLatency(90 * time.Millisecond)
		const exchanges = 24
		var total time.Duration
		for i := range exchanges {
			source.put("a/left/f", fmt.Append(nil, i))
			began := time.Now()
			Must(t, source.node().RenameObject(t.Context(), bucket, "a/left/", bucket, "b/right/", replication.RenameFlags{Exchange: true}))
			total += time.Since(began)
		}
		if mean := total / exchanges; mean > 3*time.Second {
			t.Errorf("an exchange of about a dozen entries took %v on average", mean)
		}
		source.awaitSent()
	})
}

func TestLowRateOfTheRemoteUserOnlySlowsAMirror(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		const size, rate = 3 << 20, 16 << 10
		limits := api.Limits{RequestsPerSecond: new(int64(2)), BytesPerSecond: new(int64(rate))}
		Must(t, target.admin.SetLimits(t.Context(), api.LimitsChange{User: "far", Set: limits}))
		source.put("large", testrand.Bytes(1, size))
		start := time.Now()
		source.addMirror()
		source.await("the first point", func(m api.Mirror) bool {
			if m.LastError != "" {
				t.Fatalf("after %v: %s", time.Since(start), m.LastError)
			}
			return m.Snapshot != ""
		})
		if took, sent := time.Since(start), target.link.bytes.Load(); took < (size/rate-10)*time.Second || sent > size*11/10 {
			t.Errorf("%d bytes were sent in %v", sent, took)
		}
		target.shows(source.tree())
	})
}
