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

// Enforcer is safe for concurrent use.
type Enforcer struct {
	Deps
	budgets      *lru.Cache[object.InodeID, *budget] // by bucket
	reservations reservations
	census       census
}

// New returns an enforcer that knows no usage yet.
func New(d Deps) *Enforcer {
	return &Enforcer{Deps: d, budgets: types.NewCache[object.InodeID, *budget](maxBudgets)}
}

// A bucket's quota is judged by the node that makes a change, before it sends the first entry:
// what the bucket has is the sum of what the partitions count (namespace/usage.go). A sum is good
// for usageFresh, and a node gives away no more than its share of what it showed to be left; for more, and
// for all that comes near the end, it takes a new one. So one node alone never goes over, and several do by
// no more than what they write in the same moment. DESIGN.md has the argument.

const (
	// usageFresh is for how long a node goes by the last sum of a bucket.
	usageFresh = time.Second
	// quotaWait bounds the wait for changes under way that may be counted twice, and for reservations that may be given back.
	quotaWait = 2 * time.Second
	// usageAsks is how many partitions are asked at a time, and usageWait for how long each.
	usageAsks = 32
	usageWait = 2 * time.Second
	// maxBudgets bounds the buckets of which a sum is remembered; deleted ones are among them.
	maxBudgets = 4096
)

// Usage of a bucket.
type BucketUsage = namespace.Usage

// Growth is by how much a change makes a bucket larger at most.
type Growth struct {
	In object.InodeID // the directory that it happens in, or the file
	namespace.Usage
	// Exempt: the change maintains noncurrent versions, so that a bucket at its quota still allows deletes.
	Exempt bool
	// Freed, which may be nil, is how much of it is not so, as what is replaced goes: asked only where that decides.
	Freed func(ctx context.Context) (namespace.Usage, error)
}

// budget is what may be given away of a bucket's quota.
type budget struct {
	sum    chan struct{}                          // taken by who sums
	parts  map[object.PartitionID]namespace.Usage // what each said last; of who sums
	mu     sync.Mutex                             // guards what follows
	asked  time.Time                              // when the last sum was begun
	summed time.Time                              // and ended
	left   namespace.Usage
	share  namespace.Usage // of left, that is given away without another sum
	doubt  namespace.Usage // by how much left may be too little: changes that were under way while it was summed, and reservations
	under  namespace.Usage // of changes under way now
	total  namespace.Usage // of all that ever were
}

// fits reports whether a growth fits what is left. What does not grow always does: who is over may go on with what he has.
func fits(g, left namespace.Usage) bool {
	return (g.Bytes <= 0 || g.Bytes <= left.Bytes) && (g.Inodes <= 0 || g.Inodes <= left.Inodes)
}

// QuotaAt is the quota that an inode, or what is made in it, is under.
func (enf *Enforcer) QuotaAt(ctx context.Context, id object.InodeID) (q control.Quota, there bool, err error) {
	s := enf.Cluster.State()
	if s == nil || len(s.Quotas) == 0 {
		return q, false, nil
	}
	home, err := enf.Paths.ChargedBucket(ctx, id)
	if err != nil {
		return q, false, err
	}
	q, there = s.Quota(home)
	return q, there, nil
}

// Charge takes a growth off its bucket's quota, or refuses it with KindQuota. Call done when the change was made, or not.
func (enf *Enforcer) Charge(ctx context.Context, g Growth) (done func(), err error) {
	if g.Exempt {
		return func() {}, nil
	}
	q, there, err := enf.QuotaAt(ctx, g.In)
	if err != nil || !there {
		return func() {}, err
	}
	b := enf.budget(q.Bucket)
	began := time.Now()
	for attempt, came := 0, began; ; attempt++ {
		took, last, doubtful := b.take(g.Usage, came)
		switch {
		case took:
			return func() { b.done(g.Usage) }, nil
		case !last:
			err = enf.sumUp(ctx, q, b, came)
		case g.Freed != nil:
			var less namespace.Usage
			less, err = g.Freed(ctx)
			g.Bytes, g.Inodes, g.Freed = max(0, g.Bytes-less.Bytes), max(0, g.Inodes-less.Inodes), nil // not less: the change may yet be refused
		case doubtful && time.Since(began) < quotaWait:
			err = background.Backoff(ctx, attempt)
			came = time.Now() // another sum
		default:
			return nil, errQuota(q)
		}
		if err != nil {
			return nil, err
		}
	}
}

// PreferExists is the error of who could not make a name, and KindExists where that is for want of a quota, and the name is there.
func (enf *Enforcer) PreferExists(ctx context.Context, err error, dir object.InodeID, name string) error {
	if object.IsKind(err, object.KindQuota) {
		if file, sub, e := enf.Paths.Entries(ctx, dir, name); e == nil && (file != nil || sub != nil) {
			return object.Errorf(object.KindExists, "the name is taken")
		}
	}
	return err
}

// Check refuses what could not be made for want of a quota before its body is read.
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
		return object.Errorf(object.KindQuota, "the bucket's quota of %d files and directories is used up: remove some, or have it raised (bucketdb bucket quota)", q.Inodes)
	case q.Inodes == 0:
		return object.Errorf(object.KindQuota, "the bucket's quota of %d bytes has no room for this: remove something, or have it raised (bucketdb bucket quota)", q.Bytes)
	}
	return object.Errorf(object.KindQuota, "the bucket's quota of %d bytes and %d files has no room for this: remove something, or have it raised (bucketdb bucket quota)", q.Bytes, q.Inodes)
}

// take gives a growth away. Where it does not, last says that a sum was begun after who asks came, so that its
// answer counts, and doubtful that it would, were it not for changes that may have been counted twice.
func (b *budget) take(g namespace.Usage, came time.Time) (took, last, doubtful bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	last = b.asked.After(came)
	if took = last && fits(g, b.left) || time.Since(b.summed) < usageFresh && fits(g, b.share); took {
		b.left, b.share = b.left.Minus(g), b.share.Minus(g)
		b.under, b.total = b.under.Plus(g), b.total.Plus(g)
	}
	return took, last, fits(g, b.left.Plus(b.doubt))
}

func (b *budget) done(g namespace.Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.under = b.under.Minus(g)
}

// sumUp sums up what a bucket has, unless somebody did so since a time.
func (enf *Enforcer) sumUp(ctx context.Context, q control.Quota, b *budget, since time.Time) error {
	select {
	case b.sum <- struct{}{}:
		defer func() { <-b.sum }()
	case <-ctx.Done():
		return ctx.Err()
	}
	b.mu.Lock()
	known, begun, under, total := b.asked.After(since), time.Now(), b.under, b.total
	far := b.left.Bytes > 2*scarce
	b.mu.Unlock()
	if known {
		return nil
	}
	var kept int64
	var used namespace.Usage
	count := func(news time.Time) {
		kept = enf.reservedIn(ctx, q.Bucket, news) // first: what is written meanwhile counts once at least
		used, _ = enf.usageOf(ctx, q.Bucket, b.parts)
	}
	if far { // from the end, at the last sum: there no slow node is waited for
		count(time.Time{})
	}
	if !far || boundedBy(q).Bytes-used.Bytes-kept <= 2*scarce {
		count(begun)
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
	// A change that was under way while the partitions were asked may be in the sum, or not.
	b.asked, b.summed, b.doubt = begun, time.Now(), under.Plus(b.total.Minus(total)).Plus(namespace.Usage{Bytes: kept})
	b.left = boundedBy(q).Minus(used).Minus(b.doubt)
	b.share = namespace.Usage{Bytes: max(0, b.left.Bytes) / (2 * nodes), Inodes: max(0, b.left.Inodes) / (2 * nodes)}
	return nil
}

// boundedBy is a quota as a usage, with a bound that nothing reaches for none.
func boundedBy(q control.Quota) namespace.Usage {
	const none = 1 << 62
	u := namespace.Usage{Bytes: none, Inodes: none}
	if q.Bytes > 0 {
		u.Bytes = q.Bytes
	}
	if q.Inodes > 0 {
		u.Inodes = q.Inodes
	}
	return u
}

// usageOf sums up what the partitions have of a bucket. One that does not answer in time, as silent says, has what it said
// last: a partition without a leader does not keep people from writing to the others.
func (enf *Enforcer) usageOf(ctx context.Context, bucket object.InodeID, last map[object.PartitionID]namespace.Usage) (sum namespace.Usage, silent error) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(usageAsks)
	for id := range enf.Coord.PartitionIDs(coord.FirstData) {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, usageWait)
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
				u, silent = last[id], err
			case last != nil:
				last[id] = u
			}
			sum = sum.Plus(u)
			return nil
		})
	}
	_ = g.Wait() // each has noted its own
	return sum, silent
}

// BucketUsage is what a bucket holds now; an error: a partition does not tell. Files and directories from before buckets were counted
// are in it once its storage or its quota was set.
func (enf *Enforcer) BucketUsage(ctx context.Context, b types.Bucket) (BucketUsage, error) {
	u, err := enf.usageOf(ctx, b.Root, nil)
	return u, object.WithOp(err, "usage", b.Name, "")
}

// FreedByReplacing is what goes when a file gets a name that another has.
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

// FreedByOverwriting is what is there already of the bytes that a file is written at.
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
		if r.Inode().Content.IsZero() || r.Inode().Blocks >= r.Inode().Size { // without holes
			return namespace.Usage{Bytes: max(0, end-off)}, nil
		}
		err = content.EachExtent(ctx, r, off, end, func(e object.Extent) error {
			u.Bytes += max(0, min(e.Offset+e.Length, end)-max(e.Offset, off))
			return nil
		})
		return u, err
	}
}

// Allocated is what a body takes: a copy has the holes of what it is one of.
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

// GrowthOfSplice is the growth of a file that a splice changes.
func (enf *Enforcer) GrowthOfSplice(c *namespace.Splice) Growth {
	g := Growth{In: c.Inode, Usage: namespace.Usage{Bytes: int64(len(c.Data))}, Freed: enf.FreedByOverwriting(c.Inode, c.Offset, c.Length, c.Append)}
	if less := g.Freed; less != nil {
		g.Freed = func(ctx context.Context) (u namespace.Usage, err error) {
			if i, err := enf.Coord.GetAttr(ctx, c.Inode); err != nil || enf.Cluster.Keeps(i) || i.Previous != 0 { // what is overwritten is kept
				return u, types.IgnoreStale(err)
			}
			return less(ctx)
		}
	}
	for i := range c.Extents {
		g.Bytes += c.Extents[i].Length
	}
	return g
}

// left is what is left of a quota, by a sum that was begun after a time; the zero time: by one that is fresh enough. What may be counted
// twice counts once: the judge of a change finds out. open is the bytes of it that are surely neither reserved nor under way, and may be below 0.
func (enf *Enforcer) left(ctx context.Context, q control.Quota, since time.Time) (left namespace.Usage, open int64, err error) {
	b := enf.budget(q.Bucket)
	b.mu.Lock()
	if since.IsZero() && time.Since(b.summed) >= usageFresh {
		since = time.Now()
	}
	b.mu.Unlock()
	if !since.IsZero() {
		if err := enf.sumUp(ctx, q, b, since); err != nil {
			return left, 0, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.left.Plus(b.doubt)
	return namespace.Usage{Bytes: max(0, u.Bytes), Inodes: max(0, u.Inodes)}, b.left.Bytes, nil
}

// budget returns a bucket's budget. A change in progress goes on with one that was evicted.
func (enf *Enforcer) budget(bucket object.InodeID) *budget {
	if b, ok := enf.budgets.Get(bucket); ok {
		return b
	}
	b := &budget{sum: make(chan struct{}, 1), parts: map[object.PartitionID]namespace.Usage{}}
	if other, ok, _ := enf.budgets.PeekOrAdd(bucket, b); ok {
		return other
	}
	return b
}
