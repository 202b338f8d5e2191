// Package quota enforces bucket quotas, grants reservations of space to mounts, and reports the
// capacity of the cluster.
package quota

import (
	"context"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/diskspace"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that an Enforcer uses.
type Deps struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Disks      *diskspace.Monitor
	Content    *content.Store
	Paths      *paths.Resolver
}

// Enforcer enforces quotas and grants reservations. It is safe for concurrent use.
type Enforcer struct {
	Deps
	budgets      *lru.Cache[object.InodeID, *budget] // by bucket
	reservations reservations
	space        spaceCache
}

// New returns an enforcer that knows no usage yet.
func New(d Deps) *Enforcer {
	return &Enforcer{Deps: d, budgets: types.NewCache[object.InodeID, *budget](maxBudgets)}
}

// The coordinating node checks a bucket's quota before it proposes a change's first entry. Usage is
// the sum of the partitions' counts (namespace/usage.go). A sum is valid for usageTTL, during which
// the node admits only its share of the remainder; beyond that, or near the limit, it sums again.
// So a single node never exceeds a quota, and several exceed it by at most their concurrent writes.
// See DESIGN.md, "Enforcement".

const (
	// usageTTL is how long a node relies on a bucket's last sum.
	usageTTL = time.Second
	// quotaWait bounds the wait for changes in flight that may be counted twice, and for
	// reservations that may be released.
	quotaWait = 2 * time.Second
	// usageConcurrency is how many partitions are queried at a time, each for up to usageTimeout.
	usageConcurrency = 32
	usageTimeout     = 2 * time.Second
	// maxBudgets bounds the buckets, including deleted ones, whose sums are cached.
	maxBudgets = 4096
)

// BucketUsage is the bytes and inodes that a bucket uses.
type BucketUsage = namespace.Usage

// Growth is an upper bound on how much a change adds to a bucket.
type Growth struct {
	In object.InodeID // the file, or the directory in which the change happens
	namespace.Usage
	// Exempt marks a change that maintains noncurrent versions, so that a bucket at its quota still
	// allows deletes.
	Exempt bool
	// Freed, if not nil, returns the usage of what the change replaces. It is called only if the
	// growth does not fit otherwise.
	Freed func(ctx context.Context) (namespace.Usage, error)
}

// budget is the part of a bucket's quota that this node may still admit.
type budget struct {
	sumLock    chan struct{}                          // held while summing
	parts      map[object.PartitionID]namespace.Usage // each partition's last usage; guarded by sumLock
	mu         sync.Mutex                             // guards what follows
	sumStarted time.Time                              // when the last sum started
	sumEnded   time.Time
	left       namespace.Usage
	share      namespace.Usage // the part of left that may be admitted without a new sum
	uncertain  namespace.Usage // how far left may be too low: changes in flight during the sum, and reservations
	inFlight   namespace.Usage // admitted changes that have not ended
	admitted   namespace.Usage // all changes ever admitted
}

// fits reports whether g fits in left. A change that does not grow always fits, so that a bucket
// over its quota remains usable.
func fits(g, left namespace.Usage) bool {
	return (g.Bytes <= 0 || g.Bytes <= left.Bytes) && (g.Inodes <= 0 || g.Inodes <= left.Inodes)
}

// QuotaAt returns the quota that applies to an inode and to anything created in it.
func (enf *Enforcer) QuotaAt(ctx context.Context, id object.InodeID) (q control.Quota, ok bool, err error) {
	s := enf.Cluster.State()
	if s == nil || len(s.Quotas) == 0 {
		return q, false, nil
	}
	bucket, err := enf.Paths.ChargedBucket(ctx, id)
	if err != nil {
		return q, false, err
	}
	q, ok = s.Quota(bucket)
	return q, ok, nil
}

// Charge admits a growth against its bucket's quota, or returns KindQuota. The caller must call
// done when the change has ended, successfully or not.
func (enf *Enforcer) Charge(ctx context.Context, g Growth) (done func(), err error) {
	if g.Exempt {
		return func() {}, nil
	}
	q, ok, err := enf.QuotaAt(ctx, g.In)
	if err != nil || !ok {
		return func() {}, err
	}
	b := enf.budget(q.Bucket)
	started := time.Now()
	for attempt, arrived := 0, started; ; attempt++ {
		admit, current, mightFit := b.take(g.Usage, arrived)
		switch {
		case admit:
			return func() { b.done(g.Usage) }, nil
		case !current:
			err = enf.refresh(ctx, q, b, arrived)
		case g.Freed != nil:
			var freed namespace.Usage
			freed, err = g.Freed(ctx)
			// Never go below zero: the change may still be refused.
			g.Bytes, g.Inodes, g.Freed = max(0, g.Bytes-freed.Bytes), max(0, g.Inodes-freed.Inodes), nil
		case mightFit && time.Since(started) < quotaWait:
			err = background.Backoff(ctx, attempt)
			arrived = time.Now() // force a new sum
		default:
			return nil, errQuota(q)
		}
		if err != nil {
			return nil, err
		}
	}
}

// PreferExists replaces a KindQuota error with KindExists if the name already exists.
func (enf *Enforcer) PreferExists(ctx context.Context, err error, dir object.InodeID, name string) error {
	if object.IsKind(err, object.KindQuota) {
		if file, sub, e := enf.Paths.Entries(ctx, dir, name); e == nil && (file != nil || sub != nil) {
			return object.Errorf(object.KindExists, "the name already exists")
		}
	}
	return err
}

// Check returns KindQuota if g does not fit now, so that a request can fail before its body is
// read.
func (enf *Enforcer) Check(ctx context.Context, g Growth) error {
	done, err := enf.Charge(ctx, g)
	if err == nil {
		done()
	}
	return err
}

func errQuota(q control.Quota) error {
	switch {
	case q.Bytes == 0:
		return object.Errorf(object.KindQuota, "the bucket's quota of %d files and directories is used up: delete some, or raise the quota (bucketdb bucket quota)", q.Inodes)
	case q.Inodes == 0:
		return object.Errorf(object.KindQuota, "the bucket's quota of %d bytes would be exceeded: delete data, or raise the quota (bucketdb bucket quota)", q.Bytes)
	}
	return object.Errorf(object.KindQuota, "the bucket's quota of %d bytes and %d files would be exceeded: delete data, or raise the quota (bucketdb bucket quota)", q.Bytes, q.Inodes)
}

// take tries to admit a growth. On failure, current reports that the last sum started after the
// request arrived, so its verdict stands; mightFit reports that only the uncertain usage is in the
// way.
func (b *budget) take(g namespace.Usage, arrived time.Time) (admit, current, mightFit bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	current = b.sumStarted.After(arrived)
	if admit = current && fits(g, b.left) || time.Since(b.sumEnded) < usageTTL && fits(g, b.share); admit {
		b.left, b.share = b.left.Minus(g), b.share.Minus(g)
		b.inFlight, b.admitted = b.inFlight.Plus(g), b.admitted.Plus(g)
	}
	return admit, current, fits(g, b.left.Plus(b.uncertain))
}

func (b *budget) done(g namespace.Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight = b.inFlight.Minus(g)
}

// refresh sums a bucket's usage, unless a sum has started after since.
func (enf *Enforcer) refresh(ctx context.Context, q control.Quota, b *budget, since time.Time) error {
	select {
	case b.sumLock <- struct{}{}:
		defer func() { <-b.sumLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	b.mu.Lock()
	upToDate, started, inFlight, admitted := b.sumStarted.After(since), time.Now(), b.inFlight, b.admitted
	farFromLimit := b.left.Bytes > 2*lowSpace
	b.mu.Unlock()
	if upToDate {
		return nil
	}
	var reservedBytes int64
	var used namespace.Usage
	count := func(reportsSince time.Time) {
		reservedBytes = enf.reservedIn(ctx, q.Bucket, reportsSince) // before the usage, so concurrent writes count at least once
		used, _ = enf.usageOf(ctx, q.Bucket, b.parts)
	}
	if farFromLimit { // do not wait for slow nodes
		count(time.Time{})
	}
	if !farFromLimit || limitsOf(q).Bytes-used.Bytes-reservedBytes <= 2*lowSpace {
		count(started)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	nodes := int64(1)
	if s := enf.Cluster.State(); s != nil {
		nodes = int64(max(1, len(s.Nodes)))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// A change that was in flight while the partitions were queried may or may not be in the sum.
	b.sumStarted, b.sumEnded, b.uncertain = started, time.Now(), inFlight.Plus(b.admitted.Minus(admitted)).Plus(namespace.Usage{Bytes: reservedBytes})
	b.left = limitsOf(q).Minus(used).Minus(b.uncertain)
	b.share = namespace.Usage{Bytes: max(0, b.left.Bytes) / (2 * nodes), Inodes: max(0, b.left.Inodes) / (2 * nodes)}
	return nil
}

// limitsOf returns a quota as a usage, with an unreachable value for each absent limit.
func limitsOf(q control.Quota) namespace.Usage {
	const unlimited = 1 << 62
	u := namespace.Usage{Bytes: unlimited, Inodes: unlimited}
	if q.Bytes > 0 {
		u.Bytes = q.Bytes
	}
	if q.Inodes > 0 {
		u.Inodes = q.Inodes
	}
	return u
}

// usageOf sums a bucket's usage over the partitions. One that does not respond in time counts with
// its cached value and sets lastErr, so that a partition without a leader does not block writes to
// the others.
func (enf *Enforcer) usageOf(ctx context.Context, bucket object.InodeID, cached map[object.PartitionID]namespace.Usage) (sum namespace.Usage, lastErr error) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(usageConcurrency)
	for id := range enf.Coord.PartitionIDs(coord.FirstData) {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, usageTimeout)
			defer cancel()
			var u namespace.Usage
			err := enf.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
				u, err = v.Usage(bucket)
				return err
			})
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				u, lastErr = cached[id], err
			case cached != nil:
				cached[id] = u
			}
			sum = sum.Plus(u)
			return nil
		})
	}
	_ = g.Wait() // errors are collected in lastErr
	return sum, lastErr
}

// BucketUsage returns a bucket's current usage, or an error if a partition does not respond. Inodes
// that predate usage accounting count once the bucket's scheme or quota has been set.
func (enf *Enforcer) BucketUsage(ctx context.Context, b types.Bucket) (BucketUsage, error) {
	u, err := enf.usageOf(ctx, b.Root, nil)
	return u, object.WithOp(err, "usage", b.Name, "")
}

// FreedByReplacing returns a Growth.Freed for a change that replaces the file at dir and name.
func (enf *Enforcer) FreedByReplacing(dir object.InodeID, name string) func(context.Context) (namespace.Usage, error) {
	return func(ctx context.Context) (u namespace.Usage, err error) {
		file, _, err := enf.Paths.Entries(ctx, dir, name)
		if err != nil || file == nil {
			return u, types.IgnoreStale(err)
		}
		old, err := enf.Coord.GetAttr(ctx, file.Inode)
		if err != nil || old.Nlink > 1 {
			return u, types.IgnoreStale(err)
		}
		return namespace.Usage{Bytes: old.Blocks, Inodes: 1}, nil
	}
}

// FreedByOverwriting returns a Growth.Freed that counts the allocated bytes a write overwrites.
func (enf *Enforcer) FreedByOverwriting(ino object.InodeID, off, length int64, tail bool) func(context.Context) (namespace.Usage, error) {
	return func(ctx context.Context) (u namespace.Usage, err error) {
		if tail {
			return u, nil
		}
		r, err := enf.Content.OpenInode(ctx, ino)
		if err != nil {
			return u, types.IgnoreStale(err)
		}
		defer r.Close()
		end := min(off+length, r.Inode().Size)
		if r.Inode().Content.IsZero() || r.Inode().Blocks >= r.Inode().Size { // no holes
			return namespace.Usage{Bytes: max(0, end-off)}, nil
		}
		err = content.EachExtent(ctx, r, off, end, func(e object.Extent) error {
			u.Bytes += max(0, min(e.Offset+e.Length, end)-max(e.Offset, off))
			return nil
		})
		return u, err
	}
}

// Allocated returns the bytes that a body occupies. A copy keeps the holes of its source.
func Allocated(b *namespace.Body) int64 {
	if b.Staged || !b.Existing {
		return b.Size
	}
	sum := int64(len(b.Inline))
	for i := range b.Extents {
		sum += b.Extents[i].Length
	}
	return sum
}

// GrowthOfSplice returns the growth that a splice causes.
func (enf *Enforcer) GrowthOfSplice(c *namespace.Splice) Growth {
	g := Growth{In: c.Inode, Usage: namespace.Usage{Bytes: int64(len(c.Data))}, Freed: enf.FreedByOverwriting(c.Inode, c.Offset, c.Length, c.Append)}
	if freed := g.Freed; freed != nil {
		g.Freed = func(ctx context.Context) (u namespace.Usage, err error) {
			// Nothing is freed if the overwritten bytes survive as a noncurrent version.
			if i, err := enf.Coord.GetAttr(ctx, c.Inode); err != nil || enf.Cluster.Keeps(i) || i.Previous != 0 {
				return u, types.IgnoreStale(err)
			}
			return freed(ctx)
		}
	}
	for i := range c.Extents {
		g.Bytes += c.Extents[i].Length
	}
	return g
}

// remaining returns what is left of a quota, by a sum that started after since, or by any fresh sum
// if since is zero. left ignores the uncertain usage, which Charge resolves. available is the bytes
// that are certainly neither reserved nor in flight, and may be negative.
func (enf *Enforcer) remaining(ctx context.Context, q control.Quota, since time.Time) (left namespace.Usage, available int64, err error) {
	b := enf.budget(q.Bucket)
	b.mu.Lock()
	if since.IsZero() && time.Since(b.sumEnded) >= usageTTL {
		since = time.Now()
	}
	b.mu.Unlock()
	if !since.IsZero() {
		if err := enf.refresh(ctx, q, b, since); err != nil {
			return left, 0, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.left.Plus(b.uncertain)
	return namespace.Usage{Bytes: max(0, u.Bytes), Inodes: max(0, u.Inodes)}, b.left.Bytes, nil
}

// budget returns a bucket's budget. A change in flight keeps using an evicted one.
func (enf *Enforcer) budget(bucket object.InodeID) *budget {
	if b, ok := enf.budgets.Get(bucket); ok {
		return b
	}
	b := &budget{sumLock: make(chan struct{}, 1), parts: map[object.PartitionID]namespace.Usage{}}
	if other, ok, _ := enf.budgets.PeekOrAdd(bucket, b); ok {
		return other
	}
	return b
}
