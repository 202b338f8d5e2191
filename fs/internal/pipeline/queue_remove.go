package pipeline

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A removal is queued only if its name is marked. See "Removing a tree" in fs/DESIGN.md.

// removals describes the series of removals that programs are in.
type removals struct {
	first, last time.Duration
	dirs        int // how many were of directories
}

// note records a removal, and reports whether it continues a series.
func (r *removals) note(now time.Duration) (inSeries bool) {
	if inSeries = now-r.last < claimIdle; !inSeries {
		r.first, r.dirs = now, 0
	}
	r.last = now
	return inSeries
}

// includes reports whether a directory was listed for this series. A program lists the directories
// that it removes, but not the one above the tree.
func (r *removals) includes(d *dir) bool { return d.WasListed(r.first) }

// queueUnlink removes a file that is born in the open batch, or whose name is marked. parent is the
// directory afterwards, or nil.
func (p *Pipeline) queueUnlink(ctx context.Context, at object.Spot) (parent *object.Inode, queued bool, err error) {
	if !p.Writeback {
		return nil, false, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	inSeries := p.removals.note(p.now())
	d, err := p.writable(ctx, at.Dir)
	if d != nil && inSeries && d.coveredFile(at.Name) != nil && !p.mayUnlink(d, at.Name) {
		p.markAhead(ctx, d, d.Entry(at.Name))
		d, err = p.writable(ctx, at.Dir)
	}
	if d != nil {
		p.makeRoomToRemove(d, at.Name)
	}
	if d == nil || !p.mayUnlink(d, at.Name) || !p.queue.MayDestroy() {
		return nil, false, err
	}
	if p.pushUnlink(d, d.Entry(at.Name)); d.Attr() != nil {
		parent = new(*d.Attr())
	}
	return parent, true, nil
}

func (p *Pipeline) mayUnlink(d *dir, name string) bool {
	e := d.coveredFile(name)
	return e != nil && d.claim.held && (e.Marked || p.queue.Born(e.ID) != nil && p.queue.Fits(queue.RemovalCalls, queue.RemovalBytes))
}

func (p *Pipeline) pushUnlink(d *dir, e *metacache.Entry) {
	host := d.Parts[0]
	if last := p.queue.Last(); !e.Marked || last != nil && last.Directory() == d.ID { // it joins the open batch
		host = d.PartIn(last.Partition())
	}
	if !e.Marked {
		p.queue.Mark(e.ID, e.Name)
	}
	p.queueIn(d, host, api.BatchCall{Op: api.BatchUnlink, Name: api.Name(e.Name), Inode: api.ID(e.ID), Seen: seen(d.FileAttr(e))})
}

// queueRmdir removes an empty, claimed directory whose name is marked.
func (p *Pipeline) queueRmdir(ctx context.Context, at object.Spot) (queued bool, _ error) {
	if !p.Writeback {
		return false, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removals.note(p.now())
	p.removals.dirs++
	d, err := p.writable(ctx, at.Dir)
	if d != nil && p.removals.dirs > 1 && p.removals.includes(d) && p.emptySubdir(d, at.Name) != nil && !p.mayRmdir(d, at.Name) {
		p.markAhead(ctx, d, d.Entry(at.Name))
		d, err = p.writable(ctx, at.Dir)
	}
	if d == nil || !p.mayRmdir(d, at.Name) || !p.queue.MayDestroy() {
		return false, err
	}
	p.queueIn(d, d.Parts[0], api.BatchCall{Op: api.BatchRmdir, Name: api.Name(at.Name), Inode: api.ID(d.Entry(at.Name).ID)})
	return true, nil
}

// mayRmdir needs a claim for batches, because lookups of directories ignore any other.
func (p *Pipeline) mayRmdir(d *dir, name string) bool {
	sub := p.emptySubdir(d, name)
	return sub != nil && sub.claim.held && d.claim.batched && d.Entry(name).Marked
}

// emptySubdir returns a directory in d that is certainly empty, and that a batch could remove, or nil.
func (p *Pipeline) emptySubdir(d *dir, name string) *dir {
	e := d.Entry(name)
	if e == nil || !p.isRemovable(d, e) {
		return nil
	}
	sub := p.dir(e.ID)
	if sub == nil || sub.isSplit() || !sub.IsEmpty() {
		return nil
	}
	return sub
}

// isRemovable reports whether the removal of an entry of d could be queued once it is marked.
func (p *Pipeline) isRemovable(d *dir, e *metacache.Entry) bool {
	if e.Type == object.TypeDirectory {
		return p.view.Support().Trees && e.ID.Partition() == d.ID.Partition()
	}
	return d.FileAttr(e) != nil
}

// forgetRemoved follows the commit of a queued rmdir, which has taken the claim with it.
func (p *Pipeline) forgetRemoved(id object.InodeID) {
	delete(p.claims, id)
	if d := p.dir(id); d != nil {
		d.GiveUp()
	}
}
