package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

// Allowance is what a user's limits say about a new bucket.
type Allowance = types.Allowance

// ErrBucketLimit tells the KindQuota of a user with too many buckets from that of a full bucket.
var ErrBucketLimit = buckets.ErrLimit

// SetLimits changes the limits of a user, of a provider's rules, or the default.
func (n *Node) SetLimits(ctx context.Context, c control.SetLimits) error {
	return n.users.SetLimits(ctx, mutationOf(ctx), c)
}

// CachedUsers is Users without any wait, at any age. It returns nil until they have been read once.
func (n *Node) CachedUsers() *control.Users { return n.users.Cached() }

// QuotaEvaders returns who, besides administrators, can create buckets without a quota, if some
// bucket has one.
func (n *Node) QuotaEvaders() []string { return n.users.QuotaEvaders() }
