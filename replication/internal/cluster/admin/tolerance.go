package admin

import (
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// Tolerance says how many more nodes may fail now, whichever they are.
type Tolerance struct {
	// Failures is how many may fail while all data stays readable.
	Failures int
	// Losses is how many may be lost for good while a copy of all data remains. Beyond Failures,
	// reaching that copy takes a recovery, which may lose the latest writes.
	Losses int
}

// toleranceOf returns the tolerance of the weakest partition or chunk group. responds reports
// whether a node is reachable, and complete whether it also has all its chunks.
func toleranceOf(s *control.State, responds, complete func(control.NodeID) bool) Tolerance {
	failures, losses := math.MaxInt, math.MaxInt
	for i := range s.AnnouncedPartitions() + 1 {
		voters, good := 0, 0
		for _, r := range s.Partitions[i].Replicas {
			if votes(&r) {
				voters++
			}
			if r.State == control.InForce && !r.Lost && responds(r.ID.Node) {
				good++
			}
		}
		failures, losses = min(failures, good-(voters/2+1)), min(losses, good-1)
	}
	for _, l := range s.Layouts {
		needed := slices.Max(append([]int{1}, l.Schemes...)) // one copy, or the data shards
		for _, g := range l.Groups {
			spare := completeSlots(g.Holders, complete) - needed
			failures, losses = min(failures, spare), min(losses, spare)
		}
	}
	return Tolerance{Failures: max(failures, 0), Losses: max(losses, 0)}
}

// completeSlots counts the slots whose nodes have their chunks.
func completeSlots(holders []placement.NodeID, complete func(control.NodeID) bool) (n int) {
	for _, id := range holders {
		if id != placement.None && complete(id) {
			n++
		}
	}
	return n
}
