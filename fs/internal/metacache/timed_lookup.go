package metacache

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Source answers exactly what the cache cannot.
type Source interface {
	Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error)
	ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error)
}

const (
	firstAhead = 16  // entries requested by the second lookup in a directory
	maxAhead   = 256 // the most entries in one request
)

// scan describes the lookups in a directory that is not delegated whole.
type scan struct {
	lookedUp time.Time // when the last lookup was
	limit    int       // entries to request next; 0 if lookups do not follow the listing's order
	page     *page     // nil if the record has no entries
}

// page is the part of a listing from which a record has its entries.
type page struct {
	Stamp
	first string // the name at which it starts
	end   string // its last name; "" if it reaches the end of the directory
	used  int    // how many entries were looked up
}

// LookupRecent resolves a name under a delegation, from entries whose deadline has not passed, or
// from src. Those entries are served only while the event stream is open.
//
// From the second lookup in a directory on, it fetches a part of the listing that starts at that
// name. That speeds up programs that stat one name after another, such as rsync, git status and
// make. A name that is not in such a page is always looked up.
func (c *Cache) LookupRecent(ctx context.Context, at object.Spot, src Source) (n *object.Inode, s Stamp, err error) {
	if s = c.Stamp(); c.hasAllNames(ctx, at.Dir) {
		if n, ok := c.Lookup(ctx, at.Dir, at.Name); ok && n == nil {
			return nil, s, cluster.ErrNoEntry
		} else if ok {
			return n, s, nil
		}
	}
	if n, s, ok := c.find(at); ok {
		return n, s, nil
	}
	s = c.Stamp()
	if limit := c.nextLimit(at); limit > 0 && c.StreamOpen.Load() {
		entries, more, err := src.ReadDir(ctx, at.Dir, cursorBefore(at.Name), limit, true)
		c.putPage(at.Dir, &page{Stamp: s, first: at.Name}, entries, err != nil || more != "")
		if n, s, ok := c.find(at); ok {
			return n, s, nil
		}
	}
	if n, err = src.Lookup(ctx, at.Dir, at.Name); err == nil {
		c.noteHit(at.Dir)
	}
	return n, s, err
}

// cursorBefore returns a listing cursor at, or just before, name.
func cursorBefore(name string) string {
	last := len(name) - 1
	return name[:last] + string([]byte{name[last] - 1, 0xff})
}

// find resolves a name if an entry with a deadline can.
func (c *Cache) find(at object.Spot) (n *object.Inode, s Stamp, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.timed[at.Dir]
	if d == nil || d.entries[at.Name] == nil || !c.StreamOpen.Load() {
		return nil, s, false
	}
	n, p := d.entries[at.Name].file.attr, d.scan.page
	if !c.fresh(at, n, p.Stamp) {
		return nil, s, false
	}
	c.markUsed(d)
	d.scan.lookedUp = d.usedAt
	p.used++
	return n, p.Stamp, true
}

// nextLimit returns how many entries to request after a miss, or 0 for a plain lookup. The limit
// grows if most of the last page was used, and shrinks if little was.
func (c *Cache) nextLimit(at object.Spot) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.timed[at.Dir]
	if d == nil || d.scan == nil || time.Since(d.scan.lookedUp) > c.MaxTTL {
		return 0
	}
	c.markUsed(d)
	s, p := d.scan, d.scan.page
	if s.lookedUp = d.usedAt; p == nil {
		return s.limit
	}
	if c.valid(p.Stamp, Listings) && p.first <= at.Name && (at.Name < p.end || p.end == "") {
		return 0 // the name is missing, or the listing cannot serve it
	}
	if all := len(d.entries); p.used > 0 && 2*p.used >= all {
		s.limit = min(4*s.limit, maxAhead)
	} else if 8*p.used <= all {
		s.limit /= 4
	}
	if s.limit < firstAhead {
		s.limit = 0
	}
	c.dropPage(d)
	return s.limit
}

// putPage replaces a directory's entries. It omits those with extended attributes, which listings
// lack, and files that a directory of the same name on the next page could shadow.
func (c *Cache) putPage(dir object.InodeID, p *page, entries []object.DirEntry, more bool) {
	if more && len(entries) > 0 {
		p.end = entries[len(entries)-1].Name
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(dir, func(d *record) {
		c.dropPage(d)
		d.scan = cmp.Or(d.scan, &scan{})
		d.scan.page, d.entries = p, make(map[string]*Entry, len(entries))
		for _, e := range entries {
			if e.Attr == nil || !e.Plain || e.Type != object.TypeDirectory && more && e.Name+"/" > p.end {
				c.forget(d, e.Name)
			} else { // a directory sorts after the file of the same name, and wins
				c.put(d, e.Name, e.Inode, e.Type, e.Attr)
			}
		}
	})
}

func (c *Cache) dropPage(d *record) {
	for name := range d.entries {
		c.forget(d, name)
	}
	if d.entries = nil; d.scan != nil {
		d.scan.page = nil
	}
}

// noteHit records a successful lookup, which may start a scan of the directory.
func (c *Cache) noteHit(dir object.InodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(dir, func(d *record) {
		if d.scan == nil || time.Since(d.scan.lookedUp) > c.MaxTTL {
			c.dropPage(d)
			d.scan = &scan{limit: firstAhead}
		}
		d.scan.lookedUp = d.usedAt
	})
}
