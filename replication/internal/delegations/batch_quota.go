package delegations

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// underOneQuota returns the calls before the first create or fill that a second quota limits, because
// an entry spends one grant. like maps each directory to one that exists.
func (svc *Service) underOneQuota(ctx context.Context, calls []Call, like map[object.InodeID]object.InodeID) ([]Call, quota.Growth, error) {
	g, limiting := quota.Growth{Exempt: true, Accepted: true}, object.InodeID(0)
	for i, c := range calls {
		if c.Op != OpCreate && c.Op != OpFill {
			continue
		}
		q, limited, err := svc.Files.Quota.QuotaAt(ctx, like[c.Dir])
		switch {
		case err != nil, limited && limiting != 0 && q.Bucket != limiting:
			return calls[:i], g, err
		case limited:
			limiting, g.In, g.Exempt = q.Bucket, like[c.Dir], false
			if g.Bytes += int64(len(c.Content)); c.Op == OpCreate {
				g.Inodes++
			}
		}
	}
	return calls, g, nil
}

// commitSpending is commitCalls for as many of the calls as one grant covers.
func (svc *Service) commitSpending(
	ctx context.Context, mut coord.Mutation, calls []Call, like map[object.InodeID]object.InodeID, reserve bool,
) (*namespace.Result, error) {
	covered, growth, err := svc.underOneQuota(ctx, calls, like)
	if err != nil {
		return svc.Coord.Refuse(ctx, mut, err)
	}
	spending, done, err := svc.Files.Quota.Spend(ctx, mut, growth)
	if err != nil {
		return svc.Coord.Refuse(ctx, mut, err)
	}
	defer done()
	return svc.commitCalls(ctx, spending, covered, like, reserve && len(covered) == len(calls))
}
