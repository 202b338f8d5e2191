package split

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fragmentsPerNode leaves place enough choice to load the nodes evenly. More would slow listings.
const fragmentsPerNode = 2

func nodeCount(s *control.State) (count int) {
	for _, n := range s.Plannable() {
		if n.Weight > 0 {
			count++
		}
	}
	return count
}

// width returns how many fragments a directory should have in a cluster.
func (svc *Service) width(s *control.State) int {
	if nodes := nodeCount(s); nodes > 1 {
		return min(fragmentsPerNode*nodes, svc.Coord.DataPartitions())
	}
	return 0
}

// place chooses count of the open partitions for new fragments, so that those and the directory's
// other fragments spread their replicas and their leaders evenly over the nodes. It prefers the
// partition own, in which the names that move stay with their inodes.
func place(s *control.State, open int, own object.PartitionID, others []object.PartitionID, count int) []object.PartitionID {
	l := load{state: s, fragments: map[object.PartitionID]int{}, replicas: map[control.NodeID]int{}, leaders: map[control.NodeID]int{}}
	for _, id := range others {
		l.add(id, 1)
	}
	chosen := make([]object.PartitionID, count)
	// The first pass chooses each greedily, and the others choose each again, given the rest.
	for range 4 {
		for i, was := range chosen {
			if was != 0 {
				l.add(was, -1)
			}
			best := was
			for offset := range open {
				id := txn.FirstData + object.PartitionID((int(own-txn.FirstData)+offset)%open)
				if !slices.Contains(chosen, id) && (best == 0 || l.cost(id) < l.cost(best)) {
					best = id
				}
			}
			chosen[i] = best
			l.add(best, 1)
		}
	}
	return chosen
}

// load counts the fragments of one directory.
type load struct {
	state             *control.State
	fragments         map[object.PartitionID]int
	replicas, leaders map[control.NodeID]int
}

func (l *load) add(id object.PartitionID, times int) {
	l.fragments[id] += times
	for i, node := range l.state.Target.Of(id) {
		if l.replicas[node] += times; i == 0 {
			l.leaders[node] += times
		}
	}
}

// cost is how much one more fragment in a partition raises the sum of the squares of the loads. A
// leader does about twice a follower's work for a write, and all of it for a read.
func (l *load) cost(id object.PartitionID) int {
	const leaderWeight, partitionWeight = 3, 8
	cost := partitionWeight * l.fragments[id]
	for i, node := range l.state.Target.Of(id) {
		if cost += l.replicas[node]; i == 0 {
			cost += leaderWeight * l.leaders[node]
		}
	}
	return cost
}
