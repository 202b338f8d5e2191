package quota

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// usageTTL is how long a node relies on a bucket's last tally, unless that refuses something.
	usageTTL = time.Second
	// maxParallel is how many partitions are addressed at a time.
	maxParallel = 64
	// partitionTimeout bounds the wait for a partition, and covers an election. One that has missed
	// it gets only silentTimeout for the next silentFor, or until it responds.
	partitionTimeout, silentTimeout = 5 * time.Second, 250 * time.Millisecond
	silentFor                       = 30 * time.Second
	// maxAccounts bounds the buckets, including deleted ones, whose tallies are cached.
	maxAccounts = 4096
	// unlimited stands for an absent limit.
	unlimited = 1 << 61
)

// tally is a bucket's usage and grants. The ledger was read before the partitions, so whatever
// moved from a grant to the usage meanwhile counts at least once. It is immutable.
type tally struct {
	started time.Time
	ledger  *namespace.Ledger
	parts   map[object.PartitionID]reading
	used    namespace.Holdings
	owed    namespace.Usage // the bucket's debts, as unfinished data
	// shares has what is left of each grant's shares together, and unread the part of that in
	// partitions that did not respond, which may be spent already.
	shares, unread map[namespace.GrantID]namespace.Usage
	// incomplete is set if nothing is known of some partition. Nothing can be issued then.
	incomplete error
}

// reading is a partition's usage of a bucket and its shares, at one moment.
type reading struct {
	used   namespace.Holdings
	shares map[namespace.ShareRef]namespace.ShareState
}

// left returns what the usage leaves of a quota, and the uploads and debts of its allowance. It ignores
// grants and nameless files, which may be about to go, and may be negative.
func (t *tally) left(q control.Quota) namespace.Usage {
	return limitsOf(q).Minus(t.used.Usage).Plus(allowanceOf(q).Minus(t.used.Uploads).AsUnfinished()).Minus(t.owed)
}

// counted returns how much of a grant counts against the quota.
func (t *tally) counted(g namespace.Grant) namespace.Usage {
	if g.Lapsed || overdrawnBy(g.ID) != 0 {
		return t.shares[g.ID]
	}
	return t.shares[g.ID].Plus(g.Pool)
}

// assured returns how much of that the grant's client certainly has left.
func (t *tally) assured(g namespace.Grant) namespace.Usage { return t.counted(g).Minus(t.unread[g.ID]) }

// headroom returns what is neither used nor granted.
func (t *tally) headroom(q control.Quota) namespace.Headroom {
	return namespace.Headroom{Born: t.ledger.Born, Issued: t.ledger.Issued, Free: t.free(q, t.granted())}
}

// reachable returns what is free once the nodes' shares are recalled.
func (t *tally) reachable(q control.Quota) namespace.Usage {
	return t.free(q, t.granted().Minus(t.shares[nodesGrant()]))
}

func (t *tally) granted() (sum namespace.Usage) {
	for _, g := range t.ledger.Grants {
		sum = sum.Plus(t.counted(g))
	}
	return sum
}

// free returns what the holdings and so much in grants leave. What exceeds the allowance is taken from
// the quota, and the reverse.
func (t *tally) free(q control.Quota, granted namespace.Usage) namespace.Usage {
	free := t.left(q).Minus(granted).Minus(t.used.Nameless.AsUnfinished())
	excess := namespace.Usage{}.Over(free)
	free = free.Finished().Minus(limited(q, excess.Unfinished())).Plus(free.Unfinished().Over(excess.Finished()).AsUnfinished())
	if t.incomplete != nil {
		free = free.Min(namespace.Usage{})
	}
	return free
}

// awaited returns what clients will give up if a change waits: the spare of those that have renewed
// since an entry of the ledger, and all of the others' grants, which may be about to lapse.
func (t *tally) awaited(except namespace.GrantID, since uint64) (sum namespace.Usage) {
	for _, g := range t.ledger.Grants {
		switch {
		case g.ID == except, g.ID == nodesGrant(), g.Lapsed:
		case g.Renewed <= since:
			sum = sum.Plus(t.counted(g))
		default:
			sum = sum.Plus(g.Spare.Min(t.counted(g)))
		}
	}
	return sum
}

// limitsOf returns a quota as a usage, with an unreachable value for each absent limit.
func limitsOf(q control.Quota) namespace.Usage {
	u := namespace.Usage{Bytes: unlimited, Inodes: unlimited}
	if q.Bytes > 0 {
		u.Bytes = min(q.Bytes, unlimited)
	}
	if q.Inodes > 0 {
		u.Inodes = min(q.Inodes, unlimited)
	}
	return u
}

// allowanceOf returns the limits of a bucket's unfinished data. A quota of only bytes limits the number
// of uploads too, to as many as could fill it with their metadata.
func allowanceOf(q control.Quota) namespace.Usage {
	const leastUploads, bytesPerUpload = 1024, 128 << 10
	u := limitsOf(q)
	if q.Inodes == 0 && q.Bytes > 0 {
		u.Inodes = max(leastUploads, u.Bytes/bytesPerUpload)
	}
	return u
}

// limited returns the part of u that a quota limits. Grants hold nothing else.
func limited(q control.Quota, u namespace.Usage) namespace.Usage {
	if q.Bytes == 0 {
		u.Bytes, u.UnfinishedBytes = 0, 0
	}
	if q.Inodes == 0 {
		u.Inodes = 0
	}
	if q.Bytes == 0 && q.Inodes == 0 {
		u.UnfinishedInodes = 0
	}
	return u.Max(namespace.Usage{})
}

// account is what this node knows of a bucket's quota.
type account struct {
	tallying semaphore // guards last
	last     *tally
	// dismissing keeps writers from dismissing the same files at once.
	dismissing semaphore

	mu        sync.Mutex
	allotting map[object.PartitionID]semaphore
}

// allottingIn returns the lock that makes a partition's writers wait for one allotment. A partition
// that does not respond so blocks only its own.
func (a *account) allottingIn(id object.PartitionID) semaphore {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.allotting[id] == nil {
		a.allotting[id] = make(semaphore, 1)
	}
	return a.allotting[id]
}

// semaphore is a lock whose wait ends with a context.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s semaphore) release() { <-s }

// account returns a bucket's account. A change in flight keeps using an evicted one.
func (enf *Enforcer) account(bucket object.InodeID) *account {
	if a, ok := enf.accounts.Get(bucket); ok {
		return a
	}
	a := &account{tallying: make(semaphore, 1), dismissing: make(semaphore, 1), allotting: map[object.PartitionID]semaphore{}}
	if other, ok, _ := enf.accounts.PeekOrAdd(bucket, a); ok {
		return other
	}
	return a
}

// recently is the since for which a cached tally will do.
func recently() time.Time { return time.Now().Add(-usageTTL) }

// tally returns a tally that started after since. A partition that does not respond counts as it
// was last known, so that it does not block writes to the others.
func (enf *Enforcer) tally(ctx context.Context, bucket object.InodeID, since time.Time) (*tally, error) {
	a := enf.account(bucket)
	if err := a.tallying.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.tallying.release()
	if a.last != nil && a.last.started.After(since) {
		return a.last, nil
	}
	time.Sleep(time.Until(since.Add(1))) // a coarse or simulated clock may not have moved
	t := &tally{started: time.Now(), parts: map[object.PartitionID]reading{},
		shares: map[namespace.GrantID]namespace.Usage{}, unread: map[namespace.GrantID]namespace.Usage{}}
	var err error
	if t.ledger, err = enf.ledger(ctx, bucket); err != nil {
		return nil, err
	}
	for _, g := range t.ledger.Grants {
		if overdrawnBy(g.ID) != 0 {
			t.owed = t.owed.Plus(g.Pool)
		}
	}
	var mu sync.Mutex
	enf.eachPartition(func(id object.PartitionID) {
		r, err := enf.readPartition(ctx, t.ledger, id)
		known := err == nil
		if !known {
			r, known = enf.lastKnown(ctx, a.last, t.ledger, id)
		}
		mu.Lock()
		defer mu.Unlock()
		if known {
			t.parts[id], t.used = r, t.used.Add(r.used)
		} else {
			t.incomplete = object.Errorf(object.KindUnavailable,
				"nothing was changed, because the bucket's usage in partition %d is unknown: try again: %v", id, err)
		}
		for _, g := range t.ledger.Grants {
			if share, ok := g.Shares[id]; ok {
				// The difference is negative if the share has grown since the ledger was read.
				left := share.Size.Minus(r.shares[namespace.ShareRef{Bucket: bucket, Grant: g.ID, ID: share.ID}].Spent)
				if t.shares[g.ID] = t.shares[g.ID].Plus(left); err != nil {
					t.unread[g.ID] = t.unread[g.ID].Plus(left)
				}
			}
		}
	})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	a.last = t
	return t, nil
}

// readPartition reads a partition linearizably.
func (enf *Enforcer) readPartition(ctx context.Context, l *namespace.Ledger, id object.PartitionID) (r reading, err error) {
	err = enf.briefly(ctx, id, func(ctx context.Context) error {
		return enf.Coord.InView(ctx, id, func(v *namespace.View) error { return r.read(v, l, id) })
	})
	if err != nil {
		return reading{}, err
	}
	return r, nil
}

// read reads a partition's usage of a bucket and, if the ledger lists any there, its shares.
func (r *reading) read(v *namespace.View, l *namespace.Ledger, id object.PartitionID) (err error) {
	for _, g := range l.Grants {
		if _, ok := g.Shares[id]; ok {
			if r.shares, err = v.Shares(l.Bucket); err != nil {
				return err
			}
			break
		}
	}
	r.used, err = v.Holdings(l.Bucket)
	return err
}

// lastKnown returns a partition as the last tally, which may be nil, had it, or else as this node's
// replica has it.
func (enf *Enforcer) lastKnown(ctx context.Context, last *tally, l *namespace.Ledger, id object.PartitionID) (r reading, ok bool) {
	if last != nil {
		if r, ok = last.parts[id]; ok {
			return r, true
		}
	}
	local := enf.Coord.Partitions()[id].Local()
	if local == nil || txn.InLocalView(ctx, local, func(v *namespace.View) error { return r.read(v, l, id) }) != nil {
		return reading{}, false
	}
	return r, true
}

// briefly runs a request to a partition that the caller can do without.
func (enf *Enforcer) briefly(ctx context.Context, id object.PartitionID, request func(context.Context) error) error {
	timeout := partitionTimeout
	if time.Since(time.Unix(0, enf.missedAt[id].Load())) < silentFor {
		timeout = silentTimeout
	}
	short, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := request(short)
	if err == nil {
		enf.missedAt[id].Store(0)
	} else if ctx.Err() == nil && timeout == partitionTimeout {
		enf.missedAt[id].Store(time.Now().UnixNano())
	}
	return err
}

// eachPartition calls fn for all data partitions in parallel.
func (enf *Enforcer) eachPartition(fn func(object.PartitionID)) {
	var g errgroup.Group
	g.SetLimit(maxParallel)
	for id := range enf.Coord.PartitionIDs(txn.FirstData) {
		g.Go(func() error { fn(id); return nil })
	}
	_ = g.Wait() // nothing fails
}

// ledger reads a bucket's ledger linearizably.
func (enf *Enforcer) ledger(ctx context.Context, bucket object.InodeID) (l *namespace.Ledger, err error) {
	err = enf.Coord.InView(ctx, bucket.Partition(), func(v *namespace.View) (err error) {
		l, err = v.Ledger(bucket)
		return err
	})
	return l, err
}

// remaining returns what the usage leaves of a quota, by a tally that started after since.
func (enf *Enforcer) remaining(ctx context.Context, q control.Quota, since time.Time) (namespace.Usage, error) {
	t, err := enf.tally(ctx, q.Bucket, since)
	if err != nil {
		return namespace.Usage{}, err
	}
	return t.left(q).Max(namespace.Usage{}), nil
}
