package mirror_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/replication"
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
		must(t, err)
		source.awaitSent()
		source.Nodes[0].Disk.SetSyncLatency(90 * time.Millisecond)
		const exchanges = 24
		var total time.Duration
		for i := range exchanges {
			source.put("a/left/f", fmt.Append(nil, i))
			began := time.Now()
			must(t, source.node().RenameObject(t.Context(), bucket, "a/left/", bucket, "b/right/", replication.RenameFlags{Exchange: true}))
			total += time.Since(began)
		}
		if mean := total / exchanges; mean > 3*time.Second {
			t.Errorf("an exchange of about a dozen entries took %v on average", mean)
		}
		source.awaitSent()
	})
}
