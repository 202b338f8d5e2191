package pipeline

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Queued directories share their parent's partition. After spreadAfter creates the next mkdir is
	// sent instead, so that a large tree is spread over the cluster.
	spreadAfter = 1024
	// Programs that work in two partitions at once end a batch at every switch between them. Each
	// switch puts the next such mkdir off by switchCost creates, up to maxSpreadDelay.
	switchCost, maxSpreadDelay = 128, 32 << 10
)

// mayCreate reports whether the client has the claim and the inode ID to queue a create in d.
func (p *Pipeline) mayCreate(d *dir, isDir bool) bool {
	return d.claim.held && (!isDir || d.claim.batched) && p.idsLeft(d.host().Partition()) > 0
}

// awaitsIDs reports whether a create in d, which may be nil, needs the IDs that a queued batch reserves.
func (p *Pipeline) awaitsIDs(d *dir) bool {
	if d == nil {
		return false
	}
	r := p.ranges[d.host().Partition()]
	return r != nil && r.Left == 0 && r.Requested
}

// queueCreate creates a provisional inode. In a series of creates it first gets the claim and the
// IDs that it lacks, so that the calls that follow on the new inode are queued too.
func (p *Pipeline) queueCreate(ctx context.Context, at object.Spot, node api.NewNode) (*Created, error) {
	isDir := node.Type == api.Type(object.TypeDirectory)
	inSeries := p.isCreating()
	p.createdAt, p.creates = p.now(), min(p.creates+1, spreadAfter)
	if isDir && p.creates == spreadAfter {
		p.creates = 0
		return nil, nil
	}
	if !isDir {
		p.awaitLateCalls(ctx)
	}
	quotaIn, done := p.reserveFile(ctx, at.Dir, inSeries)
	defer done()
	if p.awaitsIDs(p.dir(at.Dir)) {
		if err := p.queue.Drain(ctx); err != nil {
			return nil, queue.NotSent(err)
		}
	}
	d, err := p.writable(ctx, at.Dir)
	if d == nil || d.Attr() == nil || !d.Lacks(at.Name) || !isDir && !p.spaceKnown {
		return nil, err
	}
	if !p.mayCreate(d, isDir) && (inSeries || isDir && d.claim.held) {
		p.claimDirs(ctx, []marking{{dir: d}}, true)
		d, err = p.writable(ctx, at.Dir)
	}
	if d == nil || d.Attr() == nil || !d.Lacks(at.Name) || !p.mayCreate(d, isDir) || d.QuotaIn() != quotaIn {
		return nil, err
	}
	return p.pushCreate(d, at.Name, node), nil
}

// pushCreate queues a create for which the client has the claim and the inode ID.
func (p *Pipeline) pushCreate(d *dir, name string, node api.NewNode) *Created {
	r, now := p.ranges[d.host().Partition()], time.Now().UnixNano()
	n := p.queueIn(d, d.host(), api.BatchCall{Op: api.BatchCreate, Name: api.Name(name), Inode: r.Take(), At: now, Node: &node,
		Attr: api.SetAttr{Atime: &now, Mtime: &now}})
	if d.noteBirth(); !r.Requested {
		p.queue.Refill(r)
	}
	if e := d.Entry(name); n.IsDir() {
		born := p.dir(n.ID)
		born.claim.held, born.claim.batched, born.claim.made = true, true, true
	} else if e.QueuedAt = p.now(); p.view.Support().Trees && n.Type == object.TypeRegular {
		e.FillsIn = d.claim.round
	}
	out := &Created{Inode: n, Parent: new(*d.Attr())}
	p.view.Trim()
	return out
}

// Under a quota, a create is queued only if the client's grant covers it, so that the queue never
// fails for lack of space.

// reserveFile takes one file of the grant for a create that is likely to be queued in a directory,
// releasing mu meanwhile. It returns the grant's bucket, or 0 if it has taken nothing. The caller
// must call done once the create is queued, or never will be.
func (p *Pipeline) reserveFile(ctx context.Context, id object.InodeID, inSeries bool) (bucket object.InodeID, done func()) {
	d := p.dir(id)
	if d == nil || d.QuotaIn() == 0 || !p.mayClaim() || d.claim.refused || !d.claim.held && !inSeries {
		return 0, func() {}
	}
	bucket = d.QuotaIn()
	p.mu.Unlock()
	defer p.mu.Lock()
	ok, done := p.ReserveFile(ctx, bucket)
	if !ok {
		return 0, done
	}
	return bucket, done
}

// Queued returns what the queued calls will add to the usage of a bucket with a quota, at most.
func (p *Pipeline) Queued(bucket object.InodeID) (bytes, files int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for k := range p.queue.All() {
		if k.QuotaIn != bucket {
			continue
		}
		if bytes += int64(len(k.Content)); k.Op == api.BatchCreate {
			files++
		}
	}
	return bytes, files
}
