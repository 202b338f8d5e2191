package icache

import (
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Cache holds the attributes and names that may be served for the TTL, without a delegation. Each
// has the Stamp of its request, and lasts until that expires or its Kind is invalidated. It shares
// its Table's lock, and is safe for concurrent use.
type Cache struct {
	*state
	backend Backend
	MaxTTL  time.Duration // the configured TTL

	StreamOpen    atomic.Bool // the event stream is open
	StreamCurrent atomic.Bool // it has delivered within ShortTTL, and its node is not behind
}

// NewCache returns an empty cache for the inodes in t.
func NewCache(t *Table, b Backend, ttl time.Duration) *Cache {
	return &Cache{state: t.state, backend: b, MaxTTL: ttl}
}

// Stamp records when a request was sent. The zero Stamp has expired.
type Stamp struct {
	gen   uint64
	until time.Time
}

// Stamp must be called before a request whose response will be cached.
func (c *Cache) Stamp() Stamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stamp{c.gen, time.Now().Add(c.TTL())}
}

// Left returns for how much longer the response to a request may be cached.
func (c *Cache) Left(s Stamp) time.Duration { return max(0, min(time.Until(s.until), c.TTL())) }

// Kind is a kind of cached entry.
type Kind int

// The kinds.
const (
	Listings  Kind = iota // entries of listings, with their attributes
	Names                 // names on their way to the kernel
	FileAttrs             // attributes of open files
	DirAttrs              // attributes of directories that this mount changed
	kinds
)

// valid reports whether an entry may be served. The caller holds the lock.
func (c *Cache) valid(s Stamp, k Kind) bool { return s.gen >= c.stale[k] && c.Left(s) > 0 }

// Fresh reports whether the attributes in a listing may be served. One that was fetched before an
// unlink must not bring the name back.
func (c *Cache) Fresh(s Stamp) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.valid(s, Listings)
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

// InvalidateDir drops a directory's attributes, and invalidates some kinds. It follows
// a change to its entries whose result is unknown, or an atime update.
func (c *Cache) InvalidateDir(dir object.InodeID, some ...Kind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.invalidate(some...)
	if nd := c.m[dir]; nd != nil {
		nd.attr = nil
	}
}

// NoteChange invalidates an inode and the listings, including responses in flight. index is the
// change's log index, or 0 for a local change whose response has none.
func (c *Cache) NoteChange(ino object.InodeID, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.m[ino]
	if n == nil && index != 0 { // the listings of a walk survive changes elsewhere
		c.gen++
		c.noteMissed(ino, index)
		return
	}
	if c.invalidate(Listings); n == nil {
		c.lostGen = c.gen
		return
	}
	n.noXattrs, n.attr = Stamp{}, nil
	n.lastEvent = max(n.lastEvent, index)
	n.ctime.noteEvent(index)
	if index == 0 {
		n.invalidGen = c.gen
	}
}

// InvalidateAll invalidates everything, after events were lost.
func (c *Cache) InvalidateAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.invalidate(Listings, FileAttrs, DirAttrs)
	c.lostGen = c.gen
	for _, nd := range c.m {
		nd.invalidGen, nd.ctime, nd.dentry, nd.noXattrs = c.gen, nil, Dentry{}, Stamp{}
	}
}

// Outdated reports whether n lacks a known change.
func (c *Cache) Outdated(n *object.Inode, s Stamp) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outdated(n, s)
}

func (c *Cache) outdated(n *object.Inode, s Stamp) bool {
	lastEvent, invalidGen := c.missed[n.ID], c.lostGen
	if nd := c.m[n.ID]; nd != nil {
		lastEvent, invalidGen = nd.lastEvent, nd.invalidGen
	}
	return s.gen < invalidGen || n.Change < lastEvent
}

// cachedAttr is an inode as a response returned it. The kernel drops a directory's attributes on
// every change in it, and a file's on every read; these answer the GETATTRs that follow.
type cachedAttr struct {
	Stamp
	n *object.Inode
}

// Put caches an inode, unless a newer one or a later change is known.
func (c *Cache) Put(n *object.Inode, s Stamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if nd := c.m[n.ID]; nd != nil && !c.outdated(n, s) && (nd.attr == nil || nd.attr.n.Change <= n.Change) {
		nd.attr = &cachedAttr{s, n}
	}
}

// Get returns the cached inode and its remaining TTL, or nil.
func (c *Cache) Get(ino object.InodeID) (*object.Inode, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	nd := c.m[ino]
	if nd == nil || nd.attr == nil {
		return nil, 0
	}
	kind := FileAttrs
	if nd.attr.n.IsDir() {
		kind = DirAttrs
	}
	if !c.valid(nd.attr.Stamp, kind) {
		nd.attr = nil
		return nil, 0
	}
	return nd.attr.n, c.Left(nd.attr.Stamp)
}

// PutXattrs caches whether an inode has no extended attributes, unless it has changed since.
func (c *Cache) PutXattrs(n *object.Inode, s Stamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if nd := c.m[n.ID]; nd != nil && !c.outdated(n, s) {
		if nd.noXattrs = s; len(n.Xattrs) > 0 {
			nd.noXattrs = Stamp{}
		}
	}
}

// HasNoXattrs reports whether the inode is cached as having no extended attributes.
func (c *Cache) HasNoXattrs(ino object.InodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.m[ino]
	return n != nil && c.Left(n.noXattrs) > 0
}

// Parent returns a directory's parent, or 0 if it may have moved, and the count to pass to
// SetParent.
func (c *Cache) Parent(ino object.InodeID) (parent object.InodeID, renames uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.m[ino]; n != nil && n.parentAt == c.renames {
		parent = n.parent
	}
	return parent, c.renames
}

func (c *Cache) SetParent(ino, parent object.InodeID, renames uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.m[ino]; n != nil {
		n.parent, n.parentAt = parent, renames
	}
}

// InvalidateParents must be called after a rename between two directories.
func (c *Cache) InvalidateParents() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renames++
}

// A TTL above one second is safe only while events arrive. When they stop, the mount recalls what
// the kernel has cached. (NOTIFY_INC_EPOCH would do that in one call, but go-fuse lacks it, and it
// would break getcwd for every process on the mount.)

// ShortTTL is the TTL of anything that no event would invalidate, and the longest that the event
// stream may be silent.
const ShortTTL = time.Second

// LongTTL reports whether the kernel caches for longer than ShortTTL, so that lost events require a
// recall. A mount that gets only the events of names does not rely on them, and uses its TTL as given.
func (c *Cache) LongTTL() bool { return c.MaxTTL > ShortTTL && !c.NamesOnly }

// TTL returns how long a response requested now may be cached.
func (c *Cache) TTL() time.Duration {
	if c.LongTTL() && !c.StreamCurrent.Load() {
		return ShortTTL
	}
	return c.MaxTTL
}
