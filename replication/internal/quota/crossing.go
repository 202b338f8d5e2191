package quota

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file charges what enters a bucket from another, and the growth of files that are in several.

// ChargeArrival is Charge for an inode that gets a name in the directory g.In, unless it is in that bucket
// already. It sets g.Usage.
func (enf *Enforcer) ChargeArrival(ctx context.Context, ino object.InodeID, g Growth) (done func(), err error) {
	forget := func() { enf.Paths.ForgetCharged(ino) }
	q, ok, err := enf.QuotaAt(ctx, g.In)
	if err != nil || !ok {
		return forget, err
	}
	n, err := enf.Coord.GetAttr(ctx, ino)
	if err != nil || n.IsIn(q.Bucket) {
		return forget, types.IgnoreStale(err) // the change reports what is wrong with the inode
	}
	g.Usage = namespace.Usage{Bytes: max(1, n.Blocks), Inodes: 1}
	if n.IsDir() { // its contents count only once they are relabeled
		excess, err := enf.excess(ctx, n.Home())
		if err == nil { // a cached tally may lack the last directory that has arrived
			_, err = enf.tally(ctx, q.Bucket, time.Now())
		}
		if err != nil {
			return nil, err
		}
		g.Usage, g.Freed = g.Usage.Max(excess), nil
	}
	charged, err := enf.Charge(ctx, g)
	return func() { forget(); charged() }, err
}

// excess returns how far a bucket is over its quota.
func (enf *Enforcer) excess(ctx context.Context, bucket object.InodeID) (u namespace.Usage, _ error) {
	q, ok, err := enf.QuotaAt(ctx, bucket)
	if err != nil || !ok {
		return u, err
	}
	t, err := enf.tally(ctx, bucket, time.Now())
	if err != nil {
		return u, err
	}
	return t.used.Over(limitsOf(q)), nil
}

// bucketsOf returns the buckets of an inode, or none if no quota can apply.
func (enf *Enforcer) bucketsOf(ctx context.Context, ino object.InodeID) ([]object.InodeID, error) {
	if s := enf.Cluster.State(); s == nil || len(s.Quotas) == 0 || coord.IsMirror(ctx) || !enf.hasAllowance() {
		return nil, nil
	}
	return enf.Paths.ChargedBuckets(ctx, ino)
}

// OtherQuotas returns the buckets, apart from its first, whose quotas limit a file's bytes.
func (enf *Enforcer) OtherQuotas(file *object.Inode) []object.InodeID {
	if len(file.Buckets) < 2 || !enf.hasAllowance() {
		return nil
	}
	return slices.DeleteFunc(file.Labels()[1:], func(b object.InodeID) bool { return enf.Cluster.Quota(b).Bytes == 0 })
}

// chargeOtherLinks charges the bytes of a growth in all but the first bucket of its file.
func (enf *Enforcer) chargeOtherLinks(ctx context.Context, g Growth) (done func(), _ error) {
	if g.Exempt || g.Bytes == 0 {
		return func() {}, nil
	}
	buckets, err := enf.bucketsOf(ctx, g.In)
	if err != nil || len(buckets) < 2 {
		return func() {}, err
	}
	g.Inodes = 0
	return enf.chargeEach(ctx, buckets[1:], g)
}

// ChargePublish is Charge for those buckets of a file in which its draft does not count.
func (enf *Enforcer) ChargePublish(ctx context.Context, c *namespace.Publish) (done func(), _ error) {
	buckets, err := enf.bucketsOf(ctx, c.Inode)
	if err != nil || buckets == nil {
		return func() {}, err
	}
	counted, err := enf.Paths.ChargedBucket(ctx, c.Draft)
	buckets = slices.DeleteFunc(slices.Clone(buckets), func(b object.InodeID) bool { return b == counted })
	if err != nil || len(buckets) == 0 {
		return func() {}, err
	}
	file, err := enf.Coord.GetAttr(ctx, c.Inode)
	if err != nil {
		return func() {}, types.IgnoreStale(err)
	}
	draft, err := enf.Coord.GetAttr(ctx, c.Draft)
	if err != nil {
		return func() {}, types.IgnoreStale(err)
	}
	most := min(draft.Blocks, max(file.Size, draft.Size)-file.Blocks) // if the draft fills holes first
	freed := func(ctx context.Context) (namespace.Usage, error) {
		replaced, err := enf.replacedByDraft(ctx, c)
		return namespace.Usage{Bytes: max(0, most-(draft.Blocks-replaced))}, types.IgnoreStale(err)
	}
	return enf.chargeEach(ctx, buckets, Growth{Usage: namespace.Usage{Bytes: most}, Accepted: true, Freed: freed})
}

func (enf *Enforcer) chargeEach(ctx context.Context, buckets []object.InodeID, g Growth) (done func(), _ error) {
	done = func() {}
	for _, g.In = range buckets {
		charged, err := enf.Charge(ctx, g)
		if err != nil {
			done()
			return nil, err
		}
		earlier := done
		done = func() { charged(); earlier() }
	}
	return done, nil
}
