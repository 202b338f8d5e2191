package pipeline

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A partition that was added late, or that chance has passed over, must not take a whole tree.
func TestAPartitionThatIsBehindKeepsFewDirectories(t *testing.T) {
	const before, after, most = 8, 16, 2 * maxMean
	for _, placed := range []int{0, 1000, 4000, 100_000} {
		var s spread
		for i := range placed {
			s.add(object.PartitionID(1+i%before), after)
		}
		kept := 0
		for ; kept <= most && s.hasSpace(after, after); kept++ {
			s.add(after, after)
		}
		if kept < maxSurplus || kept > most {
			t.Errorf("after %d directories elsewhere it keeps %d in a row", placed, kept)
		}
	}
}
