package metacache

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These calls check names that the frontend has cached, and need no attributes.

// Grant returns a number that stays the same while no other client can have changed a directory, or
// 0 if that is not certain now.
func (c *Cache) Grant(ctx context.Context, id object.InodeID) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.use(ctx, id); d != nil {
		return d.grant
	}
	return 0
}

// Resolve returns the inode that a name leads to, or 0 if it does not exist. It sends no request,
// and ok is false if the cache cannot tell.
func (c *Cache) Resolve(ctx context.Context, at object.Spot) (ino object.InodeID, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.use(ctx, at.Dir)
	if d == nil || IsAlias(at.Name) {
		return 0, false
	}
	if e := c.entry(d, at.Name); e != nil {
		return e.ID, true
	}
	return 0, d.complete && c.isUnlisted(d, at.Name)
}

// Resolving is AsHolder for a lookup that Resolve could not answer. It commits the queued steps if they
// change the directory, and asks for the delegation once that would pay.
func (c *Cache) Resolving(ctx context.Context, dir object.InodeID) (context.Context, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.writer.DrainFor(ctx, dir)
	if err == nil {
		c.noteMiss(ctx, dir)
	}
	return c.asHolder(ctx), err
}

// coverSearch is in how many of the most recently used directories Cover looks for a file.
const coverSearch = 4

// Cover tries to extend a delegation to a file whose attributes are about to be read often. A file
// that has no reserved ID is otherwise covered only after several lookups.
func (c *Cache) Cover(ctx context.Context, ino object.InodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.coverableIn(ino); d != nil && c.open(ctx, d.id) == d {
		d.misses += pageSize
		c.noteMiss(ctx, d.id)
	}
}

// coverableIn returns the small directory whose next listing would cover a file, or nil.
func (c *Cache) coverableIn(ino object.InodeID) *record {
	if c.files[ino] != nil {
		return nil
	}
	for i, at := 0, c.recent.Front(); i < coverSearch && at != nil; i, at = i+1, at.Next() {
		d := at.Value.(*record)
		if len(d.entries) > pageSize {
			continue
		}
		for _, e := range d.entries {
			if e.ID == ino && e.coverable {
				return d
			}
		}
	}
	return nil
}
