package metacache

import (
	"cmp"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ShortTTL is the TTL of anything that no event would invalidate, and the longest that the event
// stream may be silent.
const ShortTTL = time.Second

const (
	// deadlineBytes is the approximate size of a record with a deadline, without attributes and entries.
	deadlineBytes = 260
	// maxChanges bounds each half of a changeLog.
	maxChanges = 1 << 12
)

// deadline makes a record valid without a delegation. Each part has the Stamp of its request, and
// lasts until that expires or its Kind is invalidated.
type deadline struct {
	usedAt time.Time
	// The kernel drops a directory's attributes on every change in it, and a file's on every read,
	// and it requests the ACL on every access by anyone but the owner. These serve those requests.
	attrStamp, noXattrs Stamp
	scan                *scan // of a directory with entries
}

// Stamp records when a request was sent. The zero Stamp has expired.
type Stamp struct {
	Sent time.Time
	gen  uint64
	ttl  time.Duration
}

// Precedes reports whether something was invalidated after s, and before later.
func (s Stamp) Precedes(later Stamp) bool { return s.gen < later.gen }

// Kind is a kind of cached entry.
type Kind int

// The kinds.
const (
	Listings  Kind = iota // entries of listings, with their attributes
	FileAttrs             // attributes of open files
	DirAttrs              // attributes of directories that this client changed
	kinds
)

// changeLog detects a response that is older than a change reported while it was in flight.
type changeLog struct {
	gen   uint64        // the generation: counts changes
	stale [kinds]uint64 // entries that were requested before these generations are invalid
	// latest and earlier have the changed names, and the changed inodes as a Dir without a Name. The
	// changes up to lostGen are in neither, and those up to earlierGen not in latest.
	latest, earlier     map[object.Spot]lastChange
	earlierGen, lostGen uint64
}

// lastChange has an inode's last log index, and the generation of its last change without one.
type lastChange struct{ index, gen uint64 }

// LongTTL reports whether the frontend caches for longer than ShortTTL, which is safe only while
// events arrive.
func (c *Cache) LongTTL() bool { return c.MaxTTL > ShortTTL }

// TTL returns how long a response requested now may be cached.
func (c *Cache) TTL() time.Duration {
	if c.LongTTL() && !c.StreamCurrent.Load() {
		return ShortTTL
	}
	return c.MaxTTL
}

// Stamp must be called before a request whose response will be cached.
func (c *Cache) Stamp() Stamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stamp{time.Now(), c.gen, c.TTL()}
}

// Left returns for how much longer the response to a request may be cached.
func (c *Cache) Left(s Stamp) time.Duration { return max(0, min(s.ttl-time.Since(s.Sent), c.TTL())) }

// valid reports whether an entry may be served. The caller holds the lock.
func (c *Cache) valid(s Stamp, k Kind) bool { return s.gen >= c.stale[k] && c.Left(s) > 0 }

// Fresh reports whether an entry of a listing, with its attributes n, may be served. One that was
// fetched before an unlink must not bring the name back.
func (c *Cache) Fresh(at object.Spot, n *object.Inode, s Stamp) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fresh(at, n, s)
}

func (c *Cache) fresh(at object.Spot, n *object.Inode, s Stamp) bool {
	if _, _, isAlias := escape.AliasStem(at.Name); isAlias { // events have the real name
		at.Name = ""
	}
	return c.valid(s, Listings) && !c.outdated(n, s) && c.lastChange(at).gen <= s.gen
}

// Invalidate invalidates all entries of some kinds, including responses in flight. It follows a
// change whose response does not name every inode that it affects.
func (c *Cache) Invalidate(some ...Kind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.invalidate(some...)
}

func (c *Cache) invalidate(some ...Kind) {
	c.gen++
	for _, k := range some {
		c.stale[k] = c.gen
	}
}

// Drop drops an inode's attributes and entries, and invalidates some kinds.
func (c *Cache) Drop(ino object.InodeID, some ...Kind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.invalidate(some...)
	if d := c.timed[ino]; d != nil {
		if d.attr = nil; d.scan != nil && d.scan.page != nil {
			d.scan.page.Stamp = Stamp{} // nextLimit still needs to know how much of it was used
		}
	}
}

// NoteChange invalidates an inode, including responses in flight, and some kinds. index is the
// change's log index, or 0 for a local change whose response has none.
func (c *Cache) NoteChange(ino object.InodeID, index uint64, some ...Kind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logChange(object.Spot{Dir: ino}, index, some...)
	c.forgetXattrs(ino)
	if d := c.timed[ino]; d != nil {
		d.attr = nil
	}
}

// NoteNameChange invalidates a name and its directory's attributes, including responses in flight.
// The other entries of the directory's listings stay valid.
func (c *Cache) NoteNameChange(at object.Spot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logChange(at, 0)
	c.logChange(object.Spot{Dir: at.Dir}, 0)
	if d := c.timed[at.Dir]; d != nil {
		d.attr = nil
	}
}

func (c *Cache) logChange(of object.Spot, index uint64, some ...Kind) {
	if c.latest == nil || len(c.latest) >= maxChanges {
		c.earlier, c.latest, c.lostGen, c.earlierGen = c.latest, map[object.Spot]lastChange{}, max(c.lostGen, c.earlierGen), c.gen
	}
	c.invalidate(some...)
	last := c.lastChange(of)
	if last.index = max(last.index, index); index == 0 {
		last.gen = c.gen
	}
	c.latest[of] = last
}

func (l *changeLog) lastChange(of object.Spot) lastChange {
	return cmp.Or(l.latest[of], l.earlier[of])
}

// InvalidateAll drops every record with a deadline, and the responses in flight, after events were
// lost.
func (c *Cache) InvalidateAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.invalidate(Listings, FileAttrs, DirAttrs)
	c.lostGen, c.plain = c.gen, plainFiles{}
	for _, d := range c.timed {
		c.drop(d)
	}
}

// Outdated reports whether n lacks a known change.
func (c *Cache) Outdated(n *object.Inode, s Stamp) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outdated(n, s)
}

func (c *Cache) outdated(n *object.Inode, s Stamp) bool {
	last := c.lastChange(object.Spot{Dir: n.ID})
	return s.gen < max(c.lostGen, last.gen) || n.Change < last.index
}

// update changes an inode's record with a deadline, creating that if needed.
func (c *Cache) update(ino object.InodeID, change func(*record)) {
	if c.MaxTTL == 0 {
		return
	}
	d := c.timed[ino]
	if d == nil {
		d = &record{id: ino, deadline: &deadline{}}
		d.recent, c.timed[ino] = c.expiring.PushFront(d), d
		c.charge(d, deadlineBytes)
	}
	c.markUsed(d)
	change(d)
	c.trim()
}

func (c *Cache) markUsed(d *record) {
	c.expiring.MoveToFront(d.recent)
	d.usedAt = time.Now()
}

// Put caches an inode until its deadline, unless a newer one or a later change is known.
func (c *Cache) Put(n *object.Inode, s Stamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.timed[n.ID]; !c.outdated(n, s) && (d == nil || d.attr == nil || d.attr.Change <= n.Change) {
		c.update(n.ID, func(d *record) {
			d.attr, d.attrStamp = n, s
			c.chargeAttr(d, &d.attrBytes, n)
		})
	}
}

// Get returns the inode that Put has cached and its remaining TTL, or nil.
func (c *Cache) Get(ino object.InodeID) (*object.Inode, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.timed[ino]
	if d == nil || d.attr == nil {
		return nil, 0
	}
	kind := FileAttrs
	if d.attr.IsDir() {
		kind = DirAttrs
	}
	if !c.valid(d.attrStamp, kind) {
		d.attr = nil
		return nil, 0
	}
	return d.attr, c.Left(d.attrStamp)
}
