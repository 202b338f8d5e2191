package replication

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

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
	// maxHomes bounds the inodes whose bucket is remembered, and homesFresh for how long.
	maxHomes = 4096
	// maxBudgets bounds the buckets of which a sum is remembered; deleted ones are among them.
	maxBudgets = 4096
	homesFresh = time.Minute
)

// Quota bounds what a bucket holds; 0 bounds nothing.
type Quota struct {
	Bytes  int64 // allocated, each file's once, whatever the copies or shards
	Inodes int64 // files, directories and everything else
}

// Usage of a bucket.
type BucketUsage = namespace.Usage

// growth is by how much a change makes a bucket larger at most.
type growth struct {
	like object.InodeID // the directory that it happens in, or the file
	namespace.Usage
	// less, which may be nil, is how much of it is not so, as what is replaced goes: asked only where that decides.
	less func(ctx context.Context) (namespace.Usage, error)
}

// quotas is what a node knows of the usage of buckets that have a quota. Safe for concurrent use.
type quotas struct {
	mu      sync.Mutex
	budgets map[object.InodeID]*budget
	homes   map[object.InodeID]object.InodeID
	since   time.Time // the first of homes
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

func (q *quotas) budget(bucket object.InodeID) *budget {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.budgets[bucket]
	if b == nil {
		if len(q.budgets) == 0 || len(q.budgets) >= maxBudgets { // whoever has one under way goes on with that
			q.budgets = map[object.InodeID]*budget{}
		}
		b = &budget{sum: make(chan struct{}, 1), parts: map[object.PartitionID]namespace.Usage{}}
		q.budgets[bucket] = b
	}
	return b
}

// home is the bucket in which an inode, or what is made in it, counts; 0: in none, or it is gone.
func (n *Node) home(ctx context.Context, id object.InodeID) (object.InodeID, error) {
	q := &n.quotas
	q.mu.Lock()
	if time.Since(q.since) > homesFresh || len(q.homes) >= maxHomes {
		q.homes, q.since = map[object.InodeID]object.InodeID{}, time.Now()
	}
	home, known := q.homes[id]
	q.mu.Unlock()
	if known {
		return home, nil
	}
	ino, err := n.GetAttr(ctx, id)
	if err != nil {
		return 0, unlessStale(err) // who changes it hears of that
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.homes[id] = ino.Home()
	return ino.Home(), nil
}

// bounded is the quota that an inode, or what is made in it, is under.
func (n *Node) bounded(ctx context.Context, id object.InodeID) (q control.Quota, there bool, err error) {
	s := n.state.Load()
	if s == nil || len(s.Quotas) == 0 {
		return q, false, nil
	}
	home, err := n.home(ctx, id)
	if err != nil {
		return q, false, err
	}
	q, there = s.Quota(home)
	return q, there, nil
}

// spend takes a growth off its bucket's quota, or refuses it with KindQuota. Call done when the change was made, or not.
func (n *Node) spend(ctx context.Context, g growth) (done func(), err error) {
	if amongVersions(ctx) { // a directory or a delete marker: who is at the quota can still delete
		return func() {}, nil
	}
	q, there, err := n.bounded(ctx, g.like)
	if err != nil || !there {
		return func() {}, err
	}
	b := n.quotas.budget(q.Bucket)
	began := time.Now()
	for attempt, came := 0, began; ; attempt++ {
		took, last, doubtful := b.take(g.Usage, came)
		switch {
		case took:
			return func() { b.done(g.Usage) }, nil
		case !last:
			err = n.sumUp(ctx, q, b, came)
		case g.less != nil:
			var less namespace.Usage
			less, err = g.less(ctx)
			g.Bytes, g.Inodes, g.less = max(0, g.Bytes-less.Bytes), max(0, g.Inodes-less.Inodes), nil // not less: the change may yet be refused
		case doubtful && time.Since(began) < quotaWait:
			err = pause(ctx, attempt)
			came = time.Now() // another sum
		default:
			return nil, errQuota(q)
		}
		if err != nil {
			return nil, err
		}
	}
}

// unlessTaken is the error of who could not make a name, and KindExists where that is for want of a quota, and the name is there.
func (n *Node) unlessTaken(ctx context.Context, err error, dir object.InodeID, name string) error {
	if object.IsKind(err, object.KindQuota) {
		if file, sub, e := n.entry(ctx, dir, name); e == nil && (file != nil || sub != nil) {
			return object.Errorf(object.KindExists, "the name is taken")
		}
	}
	return err
}

// room refuses what could not be made for want of a quota before its body is read.
func (n *Node) room(ctx context.Context, g growth) error {
	done, err := n.spend(ctx, g)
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
func (n *Node) sumUp(ctx context.Context, q control.Quota, b *budget, since time.Time) error {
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
		kept = n.reservedIn(ctx, q.Bucket, news) // first: what is written meanwhile counts once at least
		used, _ = n.usageOf(ctx, q.Bucket, b.parts)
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
	if s := n.state.Load(); s != nil {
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
func (n *Node) usageOf(ctx context.Context, bucket object.InodeID, last map[object.PartitionID]namespace.Usage) (sum namespace.Usage, silent error) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(usageAsks)
	for id := range n.ids(firstData) {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, usageWait)
			defer cancel()
			var u namespace.Usage
			err := n.inView(ctx, id, func(v *namespace.View) (err error) {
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
func (n *Node) BucketUsage(ctx context.Context, b Bucket) (BucketUsage, error) {
	u, err := n.usageOf(ctx, b.Root, nil)
	return u, object.WithOp(err, "usage", b.Name, "")
}

// SetQuota bounds what a bucket holds, or no longer; one that it is over already refuses what
// grows, and removes nothing. Other nodes know of it in a moment.
func (n *Node) SetQuota(ctx context.Context, bucket string, q Quota) (Bucket, error) {
	b, err := n.Bucket(ctx, bucket)
	if err != nil {
		return Bucket{}, err
	}
	c := &control.Command{SetQuota: &control.SetQuota{Bucket: b.Root, Quota: control.Quota{Bytes: q.Bytes, Inodes: q.Inodes}}}
	if err = n.steer(ctx, "set quota", c); err == nil {
		// What nobody counted yet is counted by a walk.
		own := WithToken(ctx, Token{Session: newUploadID(), Seq: 1})
		_, err = n.do(own, b.Root.Partition(), &namespace.Command{Token: token(own), Rewrite: &namespace.Rewrite{Dir: b.Root, Keep: true, Bucket: b.Root}})
	}
	if err == nil {
		err = n.awaitState(ctx, func(s *control.State) bool {
			now, _ := s.Quota(b.Root)
			return now.Bytes == q.Bytes && now.Inodes == q.Inodes
		})
	}
	if err != nil {
		return Bucket{}, object.WithOp(err, "set quota", bucket, "")
	}
	b.Quota = q
	return b, nil
}

// quotaOf is the quota that this node knows a bucket has.
func (n *Node) quotaOf(root object.InodeID) Quota {
	if s := n.state.Load(); s != nil {
		q, _ := s.Quota(root)
		return Quota{Bytes: q.Bytes, Inodes: q.Inodes}
	}
	return Quota{}
}

// dropQuota forgets that of a bucket that is gone. A quota that stays after a crash bounds nothing: no other
// bucket ever gets the number.
func (n *Node) dropQuota(ctx context.Context, root object.InodeID) {
	if root != 0 && n.quotaOf(root) != (Quota{}) {
		err := n.steer(withoutToken(ctx), "drop quota", &control.Command{SetQuota: &control.SetQuota{Bucket: root}})
		n.logged("the quota of a bucket that was deleted", err)
	}
}

// replaced is what goes when a file gets a name that another has.
func (n *Node) replaced(dir object.InodeID, name string) func(context.Context) (namespace.Usage, error) {
	return func(ctx context.Context) (u namespace.Usage, err error) {
		file, _, err := n.entry(ctx, dir, name)
		if err != nil || file == nil {
			return u, unlessStale(err)
		}
		old, err := n.GetAttr(ctx, file.Inode)
		if err != nil || old.Nlink > 1 {
			return u, unlessStale(err)
		}
		return namespace.Usage{Bytes: old.Blocks, Inodes: 1}, nil
	}
}

// overwritten is what is there already of the bytes that a file is written at.
func (n *Node) overwritten(ino object.InodeID, off, length int64, tail bool) func(context.Context) (namespace.Usage, error) {
	return func(ctx context.Context) (u namespace.Usage, err error) {
		if tail {
			return u, nil
		}
		r, err := n.OpenInode(ctx, ino)
		if err != nil {
			return u, unlessStale(err)
		}
		defer r.Close()
		end := min(off+length, r.inode.Size)
		if r.inode.Content.IsZero() || r.inode.Blocks >= r.inode.Size { // without holes
			return namespace.Usage{Bytes: max(0, end-off)}, nil
		}
		err = r.extents(ctx, off, end, func(e object.Extent) error {
			u.Bytes += max(0, min(e.Offset+e.Length, end)-max(e.Offset, off))
			return nil
		})
		return u, err
	}
}

// allocated is what a body takes: a copy has the holes of what it is one of.
func allocated(b *namespace.Body) int64 {
	if b.Staged || !b.Existing {
		return b.Size
	}
	sum := int64(len(b.Inline))
	for i := range b.Extents {
		sum += b.Extents[i].Length
	}
	return sum
}

// written is the growth of a file that a splice changes.
func (n *Node) written(c *namespace.Splice) growth {
	g := growth{like: c.Inode, Usage: namespace.Usage{Bytes: int64(len(c.Data))}, less: n.overwritten(c.Inode, c.Offset, c.Length, c.Append)}
	if less := g.less; less != nil {
		g.less = func(ctx context.Context) (u namespace.Usage, err error) {
			if i, err := n.GetAttr(ctx, c.Inode); err != nil || n.Keeps(i) || i.Previous != 0 { // what is overwritten is kept
				return u, unlessStale(err)
			}
			return less(ctx)
		}
	}
	for i := range c.Extents {
		g.Bytes += c.Extents[i].Length
	}
	return g
}

// spendMove is spend for what is renamed into another bucket. Of a directory only itself is judged: what is in it
// is counted by the walk that follows, and may take the bucket over its quota.
func (n *Node) spendMove(ctx context.Context, rn renaming, e *namespace.Entry) (done func(), err error) {
	q, there, err := n.bounded(ctx, rn.newDir)
	if err != nil || !there {
		return func() {}, err
	}
	from, err := n.home(ctx, rn.dir)
	if err != nil || from == q.Bucket {
		return func() {}, err
	}
	i, err := n.GetAttr(ctx, e.Inode)
	if err != nil {
		return func() {}, unlessStale(err)
	}
	g := growth{like: rn.newDir, Usage: namespace.Usage{Bytes: i.Blocks, Inodes: 1}}
	if n.versioning(q.Bucket) == nil { // else what is replaced is kept
		g.less = n.replaced(rn.newDir, rn.newName)
	}
	return n.spend(ctx, g)
}

// left is what is left of a quota, by a sum that was begun after a time; the zero time: by one that is fresh enough. What may be counted
// twice counts once: the judge of a change finds out. open is the bytes of it that are surely neither reserved nor under way, and may be below 0.
func (n *Node) left(ctx context.Context, q control.Quota, since time.Time) (left namespace.Usage, open int64, err error) {
	b := n.quotas.budget(q.Bucket)
	b.mu.Lock()
	if since.IsZero() && time.Since(b.summed) >= usageFresh {
		since = time.Now()
	}
	b.mu.Unlock()
	if !since.IsZero() {
		if err := n.sumUp(ctx, q, b, since); err != nil {
			return left, 0, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.left.Plus(b.doubt)
	return namespace.Usage{Bytes: max(0, u.Bytes), Inodes: max(0, u.Inodes)}, b.left.Bytes, nil
}
