package quota

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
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
	if err != nil || n.IsIn(q.Bucket) || n.FormerBucket == q.Bucket {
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
	if s := enf.Cluster.State(); s == nil || len(s.Quotas) == 0 || txn.IsMirror(ctx) {
		return nil, nil
	}
	return enf.Paths.ChargedBuckets(ctx, ino)
}

// LimitsLinks reports whether a file has links in several buckets, of which one has a quota of bytes.
func (enf *Enforcer) LimitsLinks(file *object.Inode) bool {
	return len(file.Buckets) > 1 && slices.ContainsFunc(file.Labels(), func(b object.InodeID) bool { return enf.Cluster.Quota(b).Bytes > 0 })
}

// spendInEach is Spend in several buckets of a file. The entry spends a grant in the bucket in which its
// client has one, and the others are charged. first is where the bytes count in any case: one of the
// buckets, or that of a draft. It answers for a mount's data if another bucket refuses that.
func (enf *Enforcer) spendInEach(
	ctx context.Context, mut txn.Mutation, g Growth, buckets []object.InodeID, first object.InodeID,
) (_ txn.Mutation, done func(), err error) {
	within := mut.Authorized()
	isAuthorized := func(b object.InodeID) bool { return within == nil || slices.Contains(within.Buckets, b) }
	own := first
	if i := slices.IndexFunc(buckets, isAuthorized); i >= 0 && !isAuthorized(first) && !g.left {
		own = buckets[i]
	}
	c, _ := ctx.Value(clientKey{}).(Client)
	mayOverdraw := g.Accepted && c.Queues && (isAuthorized(first) || enf.Cluster.Quota(first).Bytes > 0)

	g.Partition, done = g.partition(), func() {}
	if g.In = own; slices.Contains(buckets, own) { // before any debt, which a refusal here would leave behind
		if mut, done, err = enf.spendAtHome(ctx, mut, g); err != nil {
			return mut, nil, err
		}
	}
	g.Inodes = 0
	for _, g.In = range buckets {
		if g.In == own {
			continue
		}
		charged, err := enf.Charge(ctx, g)
		if err != nil && mayOverdraw && g.In != first {
			charged, err = func() {}, enf.overdraw(ctx, first, g)
		}
		if err != nil {
			done()
			return mut, nil, err
		}
		earlier := done
		done = func() { charged(); earlier() }
	}
	return mut, done, nil
}

// SpendOnPublish is Spend for those buckets of a file in which its draft does not count.
func (enf *Enforcer) SpendOnPublish(ctx context.Context, mut txn.Mutation, c *namespace.Publish) (_ txn.Mutation, done func(), _ error) {
	all, err := enf.bucketsOf(ctx, c.Inode)
	if err != nil || all == nil {
		return mut, func() {}, err
	}
	counted, err := enf.Paths.ChargedBucket(ctx, c.Draft)
	buckets := slices.DeleteFunc(slices.Clone(all), func(b object.InodeID) bool { return b == counted })
	if err != nil || len(buckets) == 0 {
		return mut, func() {}, err
	}
	file, err := enf.Coord.GetAttr(ctx, c.Inode)
	if err != nil {
		return mut, func() {}, types.IgnoreStale(err)
	}
	draft, err := enf.Coord.GetAttr(ctx, c.Draft)
	if err != nil {
		return mut, func() {}, types.IgnoreStale(err)
	}
	most := min(draft.Blocks, max(file.Size, draft.Size)-file.Blocks) // if the draft fills holes first
	freed := func(ctx context.Context) (namespace.Usage, error) {
		replaced, err := enf.replacedByDraft(ctx, c)
		return namespace.Usage{Bytes: max(0, most-(draft.Blocks-replaced))}, types.IgnoreStale(err)
	}
	g := Growth{In: c.Inode, Usage: namespace.Usage{Bytes: most}, Accepted: true, Freed: freed, left: len(buckets) == len(all)}
	return enf.spendInEach(ctx, mut, g, buckets, counted)
}
