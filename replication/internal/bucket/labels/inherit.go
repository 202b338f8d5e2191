package labels

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// StartEmpty makes a new partition keep labels, and unmarks it as far as the control group is. It
// reports whether the control group was unmarked, in which case the partition has every later mark.
func (svc *Service) StartEmpty(ctx context.Context, id object.PartitionID) (unmarked bool, err error) {
	if err := svc.apply(ctx, id, namespace.LabelOp{Start: &namespace.StartLabels{}}); err != nil {
		return false, err
	}
	if err := svc.drain(ctx, id, func() bool { return true }); err != nil {
		return false, err
	}
	marks, err := svc.marksOf(ctx, object.Control) // after the start, before which marks are ignored
	if err != nil {
		return false, err
	}
	return !marks.Any(), svc.apply(ctx, id, namespace.LabelOp{Unmark: &marks.Verified})
}
