package tree_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
)

func TestOverwriteDoesNotWalkToACachedVersionDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		Must(t, nodes[0].SetVersioning(t.Context(), "box", true))
		key := strings.Repeat("d/", 24) + "f"
		// Background work makes calls too, so the quietest attempt counts.
		calls := func(cached bool) (sum int) {
			for _, n := range nodes {
				least := math.MaxInt
				for range 8 {
					if !cached {
						n.Parts.Pipeline.VersionDirs = pipeline.NewVersionDirCache()
					}
					before := n.Parts.Coord.Access.Calls()
					Must(t, PutResent(t, n, "box", key, []byte("x")))
					least = min(least, int(n.Parts.Coord.Access.Calls()-before))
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
		p := Arrangement{T: t, Node: VersionedNode(t), Prefix: "a/b/"}
		for round := range 3 { // each ends with the removal of the version directories
			for i := range 3 {
				MustPut(t, p.Node, "a/b/f", fmt.Append(nil, round, i))
			}
			p.Want(fmt.Sprintf("f %[1]d 2, f %[1]d 1, f %[1]d 0", round))
			for i := 2; i >= 0; i-- {
				Must(t, p.Purge(t.Context(), p.VersionID(i)))
			}
		}
		ResolveAll(t, p.Node)
		WantSound(t, p.Node)
	})
}
