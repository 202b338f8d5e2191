package quota

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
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
)

// tally is a bucket's usage and grants. The ledger was read before the partitions, so whatever
// moved from a grant to the usage meanwhile counts at least once. It is immutable.
type tally struct {
	started time.Time
	ledger  *namespace.Ledger
	usage   map[object.PartitionID]namespace.Usage
	used    namespace.Usage
	// shares has what is left of each grant's shares together.
	shares map[namespace.GrantID]namespace.Usage
}

// left returns what the usage leaves of a quota, ignoring grants. It may be negative.
func (t *tally) left(q control.Quota) namespace.Usage { return limitsOf(q).Minus(t.used) }

// counted returns how much of a grant counts against the quota.
func (t *tally) counted(g namespace.Grant) namespace.Usage {
	if g.Lapsed {
		return t.shares[g.ID]
	}
	return t.shares[g.ID].Plus(g.Pool)
}

// headroom returns what is neither used nor granted.
func (t *tally) headroom(q control.Quota) namespace.Headroom {
	free := t.left(q)
	for _, g := range t.ledger.Grants {
		free = free.Minus(t.counted(g))
	}
	return namespace.Headroom{Born: t.ledger.Born, Issued: t.ledger.Issued, Free: free}
}

// spare returns what clients hold beyond their needs, and will return when they learn of a recall.
func (t *tally) spare(except namespace.GrantID) (sum namespace.Usage) {
	for _, g := range t.ledger.Grants {
		if g.ID != except {
			sum = sum.Plus(g.Spare.Min(t.counted(g)))
		}
	}
	return sum
}

// limitsOf returns a quota as a usage, with an unreachable value for each absent limit.
func limitsOf(q control.Quota) namespace.Usage {
	const unlimited = 1 << 61
	u := namespace.Usage{Bytes: unlimited, Inodes: unlimited}
	if q.Bytes > 0 {
		u.Bytes = min(q.Bytes, unlimited)
	}
	if q.Inodes > 0 {
		u.Inodes = min(q.Inodes, unlimited)
	}
	return u
}

// limited returns the part of u that a quota limits. Grants hold nothing else.
func limited(q control.Quota, u namespace.Usage) namespace.Usage {
	if q.Bytes == 0 {
		u.Bytes = 0
	}
	if q.Inodes == 0 {
		u.Inodes = 0
	}
	return u.Max(namespace.Usage{})
}

// account is what this node knows of a bucket's quota.
type account struct {
	tallying  semaphore // guards last
	last      *tally
	allotting semaphore // makes writers that lack a share wait for one allotment

	mu       sync.Mutex
	inFlight namespace.Usage // of chargeBySum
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
	a := &account{tallying: make(semaphore, 1), allotting: make(semaphore, 1)}
	if other, ok, _ := enf.accounts.PeekOrAdd(bucket, a); ok {
		return other
	}
	return a
}

// recently is the since for which a cached tally will do.
func recently() time.Time { return time.Now().Add(-usageTTL) }

// tally returns a tally that started after since. A partition that does not respond counts with its
// last known usage and its whole shares, so that it does not block writes to the others.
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
	t := &tally{started: time.Now(), usage: map[object.PartitionID]namespace.Usage{}, shares: map[namespace.GrantID]namespace.Usage{}}
	var err error
	if t.ledger, err = enf.ledger(ctx, bucket); err != nil {
		return nil, err
	}
	var mu sync.Mutex
	enf.eachPartition(func(id object.PartitionID) {
		used, shares, err := enf.readPartition(ctx, t.ledger, id)
		if err != nil && a.last != nil {
			used = a.last.usage[id]
		}
		mu.Lock()
		defer mu.Unlock()
		t.usage[id], t.used = used, t.used.Plus(used)
		for _, g := range t.ledger.Grants {
			if share, ok := g.Shares[id]; ok {
				// The difference is negative if the share has grown since the ledger was read.
				spent := shares[namespace.ShareRef{Bucket: bucket, Grant: g.ID, ID: share.ID}].Spent
				t.shares[g.ID] = t.shares[g.ID].Plus(share.Size.Minus(spent))
			}
		}
	})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	a.last = t
	return t, nil
}

// readPartition returns a partition's usage of a bucket and, if the ledger lists any there, its
// shares.
func (enf *Enforcer) readPartition(
	ctx context.Context, l *namespace.Ledger, id object.PartitionID,
) (used namespace.Usage, shares map[namespace.ShareRef]namespace.ShareState, err error) {
	err = enf.briefly(ctx, id, func(ctx context.Context) error {
		return enf.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			for _, g := range l.Grants {
				if _, ok := g.Shares[id]; ok {
					if shares, err = v.Shares(l.Bucket); err != nil {
						return err
					}
					break
				}
			}
			used, err = v.Usage(l.Bucket)
			return err
		})
	})
	if err != nil {
		return namespace.Usage{}, nil, err
	}
	return used, shares, nil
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
	for id := range enf.Coord.PartitionIDs(coord.FirstData) {
		g.Go(func() error { fn(id); return nil })
	}
	_ = g.Wait() // nothing fails
}

// ledger reads a bucket's ledger linearizably. It is empty in a cluster without grants.
func (enf *Enforcer) ledger(ctx context.Context, bucket object.InodeID) (l *namespace.Ledger, err error) {
	if !enf.Cluster.HasFloor(namespace.TenantProtocol) {
		return &namespace.Ledger{Bucket: bucket}, nil
	}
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
