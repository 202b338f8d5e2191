package replication

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
)

func TestOverwriteDoesNotWalkToACachedVersionDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := threeNodes(t)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		must(t, err)
		settled(t, nodes[0])
		must(t, nodes[0].SetVersioning(t.Context(), "box", true))
		key := strings.Repeat("d/", 24) + "f"
		// Background work makes calls too, so the quietest attempt counts.
		calls := func(cached bool) (sum int) {
			for _, n := range nodes {
				least := math.MaxInt
				for range 8 {
					if !cached {
						n.pipeline.VersionDirs = pipeline.NewVersionDirCache()
					}
					before := n.coord.Access.Calls()
					must(t, putAgain(t, n, "box", key, []byte("x")))
					least = min(least, int(n.coord.Access.Calls()-before))
				}
				sum += least
			}
			return sum
		}
		calls(true) // this creates the directories
		if walking, cached := calls(false), calls(true); cached >= walking {
			t.Errorf("an overwrite through each node makes %d calls with the cache, and %d without", cached, walking)
		}
	})
}

func TestVersionsGoToTheDirectoryThatHasReplacedACachedOne(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		p := arrangement{T: t, n: versionedNode(t), prefix: "a/b/"}
		for round := range 3 { // each ends with the removal of the version directories
			for i := range 3 {
				mustPut(t, p.n, "a/b/f", fmt.Append(nil, round, i))
			}
			p.want(fmt.Sprintf("f %[1]d 2, f %[1]d 1, f %[1]d 0", round))
			for i := 2; i >= 0; i-- {
				must(t, p.purge(t.Context(), p.versionID(i)))
			}
		}
		settleAll(t, p.n)
		wantSound(t, p.n)
	})
}
