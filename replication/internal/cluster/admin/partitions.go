package admin

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// Grow raises the number of data partitions to total. It returns once that is recorded; Progress.Adding
// shows when they take data. It fails with KindInvalid if the cluster has more.
func (svc *Service) Grow(ctx context.Context, mut txn.Mutation, total int) error {
	return svc.Coord.Administer(ctx, mut, "add partitions", &control.Command{Grow: &control.Grow{Partitions: total, To: control.StageForming}})
}

// fewPerNode is the number of partitions for each node below which one more or less that a node
// leads changes its load by over a quarter.
const fewPerNode = 4

// suggestedPartitions returns a power of two that leaves room for twice the nodes, or 0 if the cluster
// has enough partitions.
func suggestedPartitions(s *control.State) int {
	nodes := s.Staying()
	if have := s.Header.Partitions; nodes <= s.Settings.RF || have >= min(fewPerNode*nodes, placement.MaxPartitions) {
		return 0
	}
	suggested := 1
	for suggested < 2*fewPerNode*nodes {
		suggested *= 2
	}
	return min(suggested, placement.MaxPartitions)
}
