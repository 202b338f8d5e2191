package metacache

import (
	"context"
	"time"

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
func (r *removals) includes(d *record) bool { return d.walk.isWalking(r.first) }

// QueueUnlink removes a file that is born in the open batch, or whose name is marked. parent is the
// directory afterwards, or nil.
func (c *Cache) QueueUnlink(ctx context.Context, at object.Spot) (parent *object.Inode, queued bool, err error) {
	if !c.Writeback {
		return nil, false, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	inSeries := c.removals.note(c.Now())
	d, err := c.writable(ctx, at.Dir)
	if d != nil && inSeries && c.coveredFile(d, at.Name) != nil && !c.mayUnlink(d, at.Name) {
		c.markAhead(ctx, d, c.entry(d, at.Name))
		d, err = c.writable(ctx, at.Dir)
	}
	if d != nil {
		c.makeRoomToRemove(d, at.Name)
	}
	if d == nil || !c.mayUnlink(d, at.Name) || !c.queue.MayDestroy() {
		return nil, false, err
	}
	if c.queueUnlink(d, c.entry(d, at.Name)); d.attr != nil {
		parent = new(*d.attr)
	}
	return parent, true, nil
}

func (c *Cache) mayUnlink(d *record, name string) bool {
	e := c.coveredFile(d, name)
	return e != nil && d.claim.held && (e.marked || c.queue.Born(e.id) != nil && c.queue.Fits(queue.RemovalCalls, queue.RemovalBytes))
}

func (c *Cache) queueUnlink(d *record, e *entry) {
	host := d.parts[0]
	if last := c.queue.Last(); !e.marked || last != nil && last.Directory() == d.id { // it joins the open batch
		host = d.partIn(last.Partition())
	}
	if !e.marked {
		c.queue.Mark(e.id, e.name)
	}
	c.queueIn(d, host, api.BatchCall{Op: api.BatchUnlink, Name: api.Name(e.name), Inode: api.ID(e.id), Seen: seen(e.attr)})
	c.forget(d, e.name)
}

// QueueRmdir removes an empty, claimed directory whose name is marked.
func (c *Cache) QueueRmdir(ctx context.Context, at object.Spot) (queued bool, _ error) {
	if !c.Writeback {
		return false, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removals.note(c.Now())
	c.removals.dirs++
	d, err := c.writable(ctx, at.Dir)
	if d != nil && c.removals.dirs > 1 && c.removals.includes(d) && c.emptySubdir(d, at.Name) != nil && !c.mayRmdir(d, at.Name) {
		c.markAhead(ctx, d, c.entry(d, at.Name))
		d, err = c.writable(ctx, at.Dir)
	}
	if d == nil || !c.mayRmdir(d, at.Name) || !c.queue.MayDestroy() {
		return false, err
	}
	// The record stays until the commit, so that a recall of it waits for the call. It answers nothing.
	sub := c.emptySubdir(d, at.Name)
	sub.attr, sub.complete = nil, false
	c.queueIn(d, d.parts[0], api.BatchCall{Op: api.BatchRmdir, Name: api.Name(at.Name), Inode: api.ID(sub.id)})
	if c.forget(d, at.Name); d.attr != nil {
		d.attr.Nlink--
	}
	return true, nil
}

// mayRmdir needs a claim for batches, because lookups of directories ignore any other.
func (c *Cache) mayRmdir(d *record, name string) bool {
	sub := c.emptySubdir(d, name)
	return sub != nil && sub.claim.held && d.claim.batched && c.entry(d, name).marked
}

// emptySubdir returns a directory in d that is certainly empty, and that a batch could remove, or nil.
func (c *Cache) emptySubdir(d *record, name string) *record {
	e := c.entry(d, name)
	if e == nil || !c.isRemovable(d, e) {
		return nil
	}
	sub := c.dirs[e.id]
	if sub == nil || sub.isSplit() || !sub.complete || sub.count() > 0 || len(sub.unknown) > 0 || c.changing[e.id] != nil || !c.leased(sub, c.Now()) {
		return nil
	}
	return sub
}

// isRemovable reports whether the removal of an entry of d could be queued once it is marked.
func (c *Cache) isRemovable(d *record, e *entry) bool {
	if e.typ == object.TypeDirectory {
		return c.trees && e.id.Partition() == d.id.Partition()
	}
	return c.fileAttr(e) != nil
}

// forgetRemoved follows the commit of a queued rmdir, which has taken the claim with it.
func (c *Cache) forgetRemoved(id object.InodeID) {
	delete(c.claims, id)
	if d := c.dirs[id]; d != nil {
		c.giveUp(d)
	}
}
