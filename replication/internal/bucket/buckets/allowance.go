package buckets

import (
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrLimit is in the chain of the KindQuota error of a user who can have no more buckets.
var ErrLimit = errors.New("the limit on buckets")

// Admit checks that an allowance has room for a bucket, and returns what the creating entry must
// carry, or nil. It fails with KindPermission if the user may have no bucket, and with KindQuota if
// no further one. KindBucketExists comes first, since many clients create a bucket to see if it exists.
func (svc *Service) Admit(ctx context.Context, name string, a types.Allowance) (*control.AdmitBucket, error) {
	if a == (types.Allowance{}) {
		return nil, nil
	}
	admit := &control.AdmitBucket{Creator: a.Creator,
		Quota: control.Quota{Bytes: a.Quota.Bytes, Inodes: a.Quota.Inodes, SnapshotBytes: a.Quota.SnapshotBytes}}
	if a.Creator == "" {
		return admit, nil
	}
	switch _, err := svc.Paths.Bucket(ctx, name); {
	case err == nil:
		return nil, object.Errorf(object.KindBucketExists, "the bucket %s exists", name)
	case !object.IsKind(err, object.KindBucketNotFound):
		return nil, err
	case a.Buckets == 0:
		return nil, object.Errorf(object.KindPermission, "user %q may not create buckets: an administrator can allow it with 'bucketdb user limit'", a.Creator)
	}
	if a.Quota.Limits() {
		admit.Quota.Creator = a.Creator
	}
	var state *control.State
	err := svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		if admit.Seen, err = v.Creations(a.Creator); err == nil { // first, so that it changes if the count misses a bucket
			state, err = v.Control()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return admit, svc.checkCount(ctx, a, state.Quotas)
}

// checkCount counts a user's buckets, including the deleted ones whose quotas are still in use.
func (svc *Service) checkCount(ctx context.Context, a types.Allowance, quotas []control.Quota) error {
	all, err := svc.Paths.Buckets(ctx)
	if err != nil {
		return err
	}
	count := int64(0)
	for _, b := range all {
		if b.Owner == a.Creator || b.Creator == a.Creator {
			count++
		}
	}
	if count >= a.Buckets {
		return object.Errorf(object.KindQuota, "user %q has reached %w, with %d of %d: "+
			"delete one, or ask an administrator to raise it with 'bucketdb user limit'", a.Creator, ErrLimit, count, a.Buckets)
	}
	deleted := slices.DeleteFunc(unlisted(quotas, all), func(q control.Quota) bool { return q.Creator != a.Creator })
	excess := count + int64(len(deleted)) + 1 - a.Buckets
	for i := 0; i < len(deleted) && excess > 0; i++ {
		released, err := svc.releaseIfDeleted(ctx, deleted[i])
		if err != nil {
			return object.Errorf(object.KindUnavailable, "nothing was changed, because a deleted bucket of user %q may still hold data: try again: %v", a.Creator, err)
		} else if released {
			excess--
		}
	}
	if excess > 0 {
		return object.Errorf(object.KindQuota, "user %q has reached %w of %d, because a deleted bucket counts while it holds data, "+
			"such as removed files that are still open: close them, and try again", a.Creator, ErrLimit, a.Buckets)
	}
	return nil
}
