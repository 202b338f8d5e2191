package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/load"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type (
	// StoredInBucket is what one bucket stores.
	StoredInBucket = quota.Stored
	// TrafficTotals is the traffic of a node's users, or of its buckets.
	TrafficTotals = load.Totals
	// Busiest is the recent traffic of the cluster's busiest users and buckets.
	Busiest = load.Busiest
	// TenantHistory is one user or bucket of Busiest.
	TenantHistory = load.TenantHistory
)

// StoredByBucket returns what each bucket stores, by root directory. It fails if a partition does
// not respond.
func (n *Node) StoredByBucket(ctx context.Context) (map[object.InodeID]StoredInBucket, error) {
	return n.usage.All(ctx)
}

// VersionCounts returns how many noncurrent versions and delete markers some buckets have, by root
// directory. Large counts are cached, and are missing until they have been made once.
func (n *Node) VersionCounts(ctx context.Context, roots []object.InodeID) map[object.InodeID]int64 {
	return n.usage.Versions(ctx, roots)
}

// LeadsControlGroup reports whether this node is the leader of the control group.
func (n *Node) LeadsControlGroup() bool { return n.coord.LeadsControl() }

// TrafficTotals returns the requests that this node has recorded for its most busy users and buckets.
func (n *Node) TrafficTotals(most int) (users, buckets TrafficTotals) { return n.load.Totals(most) }

// Busiest sums the last 1 to 60 minutes of all nodes. It reports nodes that do not respond in the
// result, not as an error.
func (n *Node) Busiest(ctx context.Context, minutes int64) Busiest {
	return n.load.Busiest(ctx, max(1, min(minutes, load.Minutes)))
}
