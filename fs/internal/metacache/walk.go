package metacache

import (
	"iter"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Directories are acquired ahead of a program that walks a tree, by listings or by lookups. Each one that
// the program enters earns credit, and each that is prefetched costs 1. That bounds the waste.

const (
	// walkPause is the longest time between two steps of one walk.
	walkPause = 2 * time.Second
	// The credit for a directory that had to be acquired, that was prefetched, and that is listed right
	// after its parent. A request needs leastCredit.
	missCredit, hitCredit, listingCredit = 1, 4, 8
	leastCredit, mostCredit              = 4, 2 * api.MaxDelegatedDirs
	// A request is sent once one of the next nearDirs directories is missing. It reaches as far as farDirs.
	nearDirs, farDirs = 16, 256
	maxPrefetchers    = 4
)

// walk is the state of acquiring directories ahead.
type walk struct {
	number      uint32 // counts the walks
	steppedAt   time.Duration
	last        object.InodeID // the directory that was entered last
	credit      int
	hasHit      bool // it has entered a directory that was prefetched
	prefetchers int
}

// walkState describes how programs have read a directory.
type walkState struct {
	number   uint32        // of the last walk that has entered it
	credit   int           // that it earns when it is entered
	listedAt time.Duration // when it, or a directory in it, was last listed
	position int           // among its subdirectories, of the last one that was found there
	opened   string        // the small file that was opened last
	sweep    sweep
}

func (w *walkState) isListing(now time.Duration) bool {
	return w.listedAt != 0 && now-w.listedAt < walkPause
}

// isWalking reports whether a program is likely to enter the subdirectories of d.
func (c *Cache) isWalking(d *record) bool {
	return d.walk.isListing(c.Now()) || c.walk.hasHit && c.Now()-c.walk.steppedAt < walkPause
}

// noteListing is noteEntered for a listing from the start.
func (c *Cache) noteListing(id object.InodeID) {
	d := c.dirs[id]
	if d == nil || d.attr == nil {
		return
	}
	d.walk.listedAt, d.walk.position = c.Now(), 0
	if parent := c.dirs[d.attr.Parent]; parent != nil && parent.walk.isListing(c.Now()) {
		parent.walk.listedAt, d.walk.credit = d.walk.listedAt, listingCredit
	}
	c.noteEntered(d)
}

// noteEntered records that a program uses a directory's names, and prefetches what it may use next.
func (c *Cache) noteEntered(d *record) {
	w := &c.walk
	if w.number == 0 || c.Now()-w.steppedAt > walkPause {
		*w = walk{number: w.number + 1, steppedAt: c.Now(), prefetchers: w.prefetchers}
	}
	if d.walk.number = w.number; d.walk.credit == 0 {
		return
	}
	w.steppedAt, w.last, w.hasHit = c.Now(), d.id, d.walk.credit == hitCredit || w.hasHit && d.walk.credit != missCredit
	w.credit, d.walk.credit = min(w.credit+d.walk.credit, mostCredit), 0
	if w.prefetchers < maxPrefetchers && len(c.missingAhead()) > 0 && c.mu.Go(c.prefetchDirs) {
		w.prefetchers++
	}
}

// missingAhead returns the directories for the next request, if one is due.
func (c *Cache) missingAhead() (ids []object.InodeID) {
	from, most := c.dirs[c.walk.last], min(c.walk.credit, api.MaxDelegatedDirs)
	if from == nil || most < leastCredit {
		return nil
	}
	seen, bytes := 0, int64(0)
	for id := range c.following(from, func(parent *record) bool { return parent.walk.number == c.walk.number }) {
		if d := c.dirs[id]; d != nil {
			bytes += d.bytes
		} else if c.mayAcquire(id) {
			ids = append(ids, id)
		}
		if seen++; len(ids) == most || seen == farDirs || seen == nearDirs && len(ids) == 0 || bytes > c.limit()/8 {
			break
		}
	}
	return ids
}

func (c *Cache) prefetchDirs() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for more := true; more; {
		c.mu.Unlock()
		ctx, done := c.mu.Begin()
		c.mu.Lock()
		ids := c.missingAhead()
		if more = len(ids) > 0; more {
			c.walk.credit -= len(ids)
			_, _ = c.acquireEach(ctx, ids, "", pageSize, hitCredit) // the walker's own request reports an error
		}
		done()
	}
	c.walk.prefetchers--
}

// following returns the directories that a depth-first walk enters after d, as far as they are known. It
// goes on in an ancestor if that is within the walk.
func (c *Cache) following(d *record, within func(*record) bool) iter.Seq[object.InodeID] {
	return func(yield func(object.InodeID) bool) {
		next := subdirsOf(d)
		for d, depth := d, 0; c.descend(next, yield) && d.attr != nil && depth < farDirs; depth++ {
			parent := c.dirs[d.attr.Parent]
			if parent == nil || !within(parent) {
				return
			}
			siblings := subdirsOf(parent)
			from := min(parent.walk.position, len(siblings))
			i := from + slices.Index(siblings[from:], d.id)
			if i < from {
				i = slices.Index(siblings[:from], d.id)
			}
			if i < 0 {
				return
			}
			d, next, parent.walk.position = parent, siblings[i+1:], i
		}
	}
}

// descend yields some directories and those below them, and reports whether yield wants more.
func (c *Cache) descend(ids []object.InodeID, yield func(object.InodeID) bool) bool {
	for _, id := range ids {
		if !yield(id) || c.dirs[id] != nil && !c.descend(subdirsOf(c.dirs[id]), yield) {
			return false
		}
	}
	return true
}

// subdirsOf returns none of a large directory that has changed. Sorting it again after each change would
// cost a program that removes a tree more than it saves.
func subdirsOf(d *record) []object.InodeID {
	if d.listing == nil && (len(d.entries) > pageSize || d.attr != nil && d.attr.Nlink == 2) {
		return nil
	}
	return d.sorted().subdirs
}
