package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// growth returns what a new file with size bytes adds in dir. over is its location if it may replace another.
func (p *Pipeline) growth(dir object.InodeID, over *paths.Location, size int64) quota.Growth {
	g := quota.Growth{In: dir, Usage: namespace.Usage{Bytes: max(0, size), Inodes: 1}}
	if over != nil && over.Found() && p.Cluster.Versioning(over.Bucket) == nil { // versioning frees nothing
		g.Freed, g.Replaces = p.Quota.FreedByReplacing(over.Dir, over.Name), &object.Spot{Dir: over.Dir, Name: over.Name}
	}
	return g
}

// spend admits the growth of a step that is not queued, and returns the mutation to commit. Versions and
// delete markers need none, so no quota refuses a removal, or a rename within a bucket.
func (p *Pipeline) spend(ctx context.Context, mut txn.Mutation, s *Step) (_ txn.Mutation, done func(), err error) {
	at, exclusive := s.spot(), true
	switch put := s.Put; {
	case put != nil:
		size := quota.Allocated(&put.Body)
		if put.Origin != nil && put.Origin.Inode.Partition() == at.Dir.Partition() && p.Cluster.Versioning(s.Location.Bucket) != nil {
			size = 0 // the two versions are charged once
		}
		if put.Precedes != nil && put.Precedes.Inode.Partition() == at.Dir.Partition() {
			size = min(size, put.Precedes.Lacking())
		}
		g := p.growth(at.Dir, s.Location, size)
		if s.Body != nil && s.Body.Parts { // they leave the allowance to the replaced file
			g.Replaces, g.Completes = nil, s.Body.Counted
		}
		g.Exempt, exclusive = mut.Prepaid, put.Exclusive
		mut, done, err = p.Quota.Spend(ctx, mut, g)
		if object.IsKind(err, object.KindQuota) && g.Completes != (namespace.Usage{}) { // its own parts may be in the way
			done, err = p.Quota.Charge(ctx, g)
		}
	case s.Change != nil && s.Change.Charge != nil:
		var client txn.Mutation
		client, done, err = p.Quota.Spend(ctx, s.Change.Charge.Client, s.Change.Charge.Growth)
		mut.Spend, exclusive = client.Spend, false
	case s.splice() != nil:
		g := p.Quota.GrowthOfSplice(s.splice())
		g.Accepted, exclusive = s.Body != nil || mut.Call != nil, false
		mut, done, err = p.Quota.Spend(ctx, mut, g)
	case s.Link != nil:
		done, err = p.Quota.ChargeArrival(ctx, s.Link.Inode, quota.Growth{In: at.Dir})
	case s.Change != nil && s.Change.Publish != nil && !s.Change.Publish.Discard:
		exclusive = false
		mut, done, err = p.Quota.SpendOnPublish(ctx, mut, s.Change.Publish)
	case s.Move != nil && s.Move.Exchange:
		exclusive = false
		done, err = p.chargeExchange(ctx, s)
	case s.Move != nil:
		exclusive = s.Move.NoReplace
		mut, done, err = p.spendOnRename(ctx, mut, s)
	default:
		done = func() {}
	}
	if err != nil && exclusive {
		err = p.Quota.PreferExists(ctx, err, at.Dir, at.Name)
	}
	return mut, done, err
}

func (p *Pipeline) spendOnRename(ctx context.Context, mut txn.Mutation, s *Step) (_ txn.Mutation, done func(), _ error) {
	charged, err := p.chargeMove(ctx, s.Move, s.Rename.Moving.Inode)
	if err != nil || s.Rename.Whiteout == nil {
		return mut, charged, err
	}
	mut, spent, err := p.Quota.Spend(ctx, mut, p.growth(s.Move.Dir, nil, 0))
	if err != nil {
		charged()
	}
	return mut, func() { spent(); charged() }, err
}

// chargeExchange charges each side of an exchange between buckets.
func (p *Pipeline) chargeExchange(ctx context.Context, s *Step) (done func(), _ error) {
	m := s.Move
	forth, err := p.chargeMove(ctx, m, s.Rename.Moving.Inode)
	if err != nil {
		return nil, err
	}
	back, err := p.chargeMove(ctx, &namespace.Move{Dir: m.NewDir, NewDir: m.Dir, NewName: m.Name, Exchange: true}, s.Rename.Other.Inode)
	if err != nil {
		forth()
	}
	return func() { back(); forth() }, err
}

// chargeMove charges the quota for a rename into another bucket.
func (p *Pipeline) chargeMove(ctx context.Context, m *namespace.Move, ino object.InodeID) (done func(), err error) {
	q, limited, err := p.Quota.QuotaAt(ctx, m.NewDir)
	if err != nil || !limited {
		return func() { p.Paths.ForgetCharged(ino) }, err
	}
	from, err := p.Paths.ChargedBucket(ctx, m.Dir)
	if err != nil || from == q.Bucket {
		return func() {}, err
	}
	g := p.growth(m.NewDir, &paths.Location{Bucket: q.Bucket, Dir: m.NewDir, Name: m.NewName}, 0)
	if m.Exchange { // the other file leaves the bucket
		g.Replaces = nil
	}
	return p.Quota.ChargeArrival(ctx, ino, g)
}
