// Package quota enforces bucket quotas by grants, reserves disk space for mounts, and reports the
// usage of buckets and the capacity of the cluster. See DESIGN.md.
package quota

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/openfiles"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that an Enforcer uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Disks      *disks.Monitor
	Content    *content.Store
	Paths      *paths.Resolver
	OpenFiles  *openfiles.Service
}

// Enforcer enforces quotas and grants reservations. It is safe for concurrent use.
type Enforcer struct {
	Deps
	accounts     cache.LRU[object.InodeID, *account] // by bucket
	missedAt     [object.MaxPartitions]atomic.Int64  // by partition: when it last missed partitionTimeout, in Unix nanoseconds
	reservations reservations
	space        spaceCache
}

// New returns an enforcer that knows no usage yet.
func New(d Deps) *Enforcer {
	return &Enforcer{Deps: d, accounts: cache.NewLRU[object.InodeID, *account](maxAccounts)}
}

// BucketUsage is the bytes and inodes that a bucket uses.
type BucketUsage = namespace.Usage

// BucketHoldings is a bucket's usage and its unfinished data.
type BucketHoldings = namespace.Holdings

// QuotaAt returns the quota that applies to an inode and to anything created in it.
func (enf *Enforcer) QuotaAt(ctx context.Context, id object.InodeID) (q control.Quota, ok bool, err error) {
	s := enf.Cluster.State()
	if s == nil || len(s.Quotas) == 0 || id == 0 {
		return q, false, nil
	}
	bucket, err := enf.bucketOf(ctx, id)
	if err != nil {
		return q, false, err
	}
	q, _ = s.Quota(bucket)
	return q, q.Bytes > 0 || q.Inodes > 0, nil
}

// bucketOf returns the bucket in which an inode counts. The root of a deleted bucket still stands for it
// while it has a quota.
func (enf *Enforcer) bucketOf(ctx context.Context, id object.InodeID) (object.InodeID, error) {
	if enf.Cluster.Quota(id).Limits() {
		return id, nil
	}
	return enf.Paths.ChargedBucket(ctx, id)
}

// quotaFor returns the quota that limits a growth, if any does.
func (enf *Enforcer) quotaFor(ctx context.Context, g Growth) (q control.Quota, ok bool, err error) {
	if g.Exempt || txn.IsMirror(ctx) { // a mirror's target checks whole points
		return q, false, nil
	}
	q, ok, err = enf.QuotaAt(ctx, g.In)
	return q, ok && limited(q, g.Usage) != namespace.Usage{}, err
}

// PreferExists replaces a KindQuota error with KindExists if the name already exists.
func (enf *Enforcer) PreferExists(ctx context.Context, err error, dir object.InodeID, name string) error {
	if object.IsKind(err, object.KindQuota) {
		if file, sub, e := enf.Paths.Entries(txn.PassClaims(ctx), dir, name); e == nil && (file != nil || sub != nil) {
			return object.Errorf(object.KindExists, "the name already exists")
		}
	}
	return err
}

// Check returns KindQuota if the bucket's usage leaves no space for g, so that a request can fail
// before its body is read. It admits nothing.
func (enf *Enforcer) Check(ctx context.Context, mut txn.Mutation, g Growth) error {
	q, ok, err := enf.quotaFor(ctx, g)
	if err != nil || !ok {
		return err
	}
	g.Replaces = nil // whether that file is open matters only when it is replaced
	d, own := enf.newDemand(q, g), nodesGrant()
	if g.Accepted {
		own = grantOf(ctx, mut)
	}
	if enf.seemsCovered(ctx, g.partition(), q.Bucket, own, d.need) {
		return nil
	}
	for since := recently(); ; {
		t, err := enf.tally(ctx, q.Bucket, since)
		if err != nil {
			return err
		}
		switch _, granted := t.ledger.Grant(own); {
		case d.need.Fits(t.left(q)), granted && !own.IsZero(): // a grant may exceed the quota
			return nil
		case since != d.arrived:
			since = d.arrived
		case d.freed == nil:
			return d.refusal(t, t.left(q))
		default:
			if err := d.deductFreed(ctx); err != nil {
				return err
			}
		}
	}
}

// errQuota names the limits of which a change needs more than is left. If it fits in left, other writers
// have reserved the rest of a limit that it needs.
func errQuota(q control.Quota, need, left namespace.Usage) error {
	simhook.Reach(simhook.QuotaRefused)
	short := need.Over(left.Max(namespace.Usage{}))
	if short == (namespace.Usage{}) {
		short = need
	}
	short = short.Finished().Plus(short.Unfinished())
	switch {
	case q.Bytes == 0, q.Inodes != 0 && short.Bytes <= 0:
		return object.Errorf(object.KindQuota,
			"the bucket's quota of %d files and directories is used up: delete some, or raise the quota (bucketdb bucket quota --files)",
			q.Inodes)
	case q.Inodes == 0, short.Inodes <= 0:
		return object.Errorf(object.KindQuota,
			"the bucket's quota of %d bytes would be exceeded: delete data, or raise the quota (bucketdb bucket quota --bytes)", q.Bytes)
	}
	return object.Errorf(object.KindQuota,
		"the bucket's quotas of %d bytes and of %d files would both be exceeded: delete data, or raise them (bucketdb bucket quota)",
		q.Bytes, q.Inodes)
}

// BucketUsage returns a bucket's current usage, or an error if a partition does not respond. Inodes
// that predate usage accounting count once the bucket's scheme or quota has been set.
func (enf *Enforcer) BucketUsage(ctx context.Context, b types.Bucket) (BucketUsage, error) {
	h, err := enf.BucketHoldings(ctx, b)
	return h.Usage, err
}

// BucketHoldings is BucketUsage with the bucket's unfinished data.
func (enf *Enforcer) BucketHoldings(ctx context.Context, b types.Bucket) (sum BucketHoldings, failed error) {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	var mu sync.Mutex
	enf.eachPartition(func(id object.PartitionID) {
		r, err := enf.readPartition(ctx, &namespace.Ledger{Bucket: b.Root}, id)
		mu.Lock()
		defer mu.Unlock()
		if sum = sum.Add(r.used); err != nil {
			failed = err
		}
	})
	return sum, object.WithOp(failed, "usage", b.Name, "")
}

// IsUsed reports whether anything counts in a bucket, apart from nameless files that are not open. It
// fails if a partition does not respond.
func (enf *Enforcer) IsUsed(ctx context.Context, bucket object.InodeID) (used bool, failed error) {
	ctx, cancel := context.WithTimeout(ctx, enf.Coord.Timeout())
	defer cancel()
	var mu sync.Mutex
	enf.eachPartition(func(id object.PartitionID) {
		r, err := enf.readPartition(ctx, &namespace.Ledger{Bucket: bucket}, id)
		if r.used.Nameless != (namespace.Usage{}) {
			r.used.Nameless, err = enf.dismissIn(ctx, bucket, id)
		}
		mu.Lock()
		defer mu.Unlock()
		used, failed = used || r.used != BucketHoldings{}, cmp.Or(failed, err)
	})
	return used, failed
}

// RecentUsage is BucketUsage by a tally that may be a second old, and so usually takes no request.
func (enf *Enforcer) RecentUsage(ctx context.Context, bucket object.InodeID) (namespace.Usage, error) {
	t, err := enf.tally(ctx, bucket, recently())
	if err != nil {
		return namespace.Usage{}, err
	}
	return t.used.Usage, nil
}

// usageTimeout bounds BucketUsage.
const usageTimeout = 2 * time.Second
