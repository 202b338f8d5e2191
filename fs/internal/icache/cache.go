package icache

import (
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Cache holds the attributes and names that the mount can serve without a request. The kernel drops
// a directory's attributes on every change in it, and a file's on every read; the cache answers the
// GETATTRs that follow. An entry lasts for the TTL from when it was requested, unless an event or a
// local change invalidates it. It shares its Table's lock, and is safe for concurrent use.
type Cache struct {
	*state
	MaxTTL    time.Duration // the configured TTL
	Lookahead *Lookahead

	StreamOpen    atomic.Bool   // the event stream is open
	StreamCurrent atomic.Bool   // it has delivered within ShortTTL, and its node is not behind
	epoch         atomic.Uint64 // counts local and remote changes
}

// NewCache returns an empty cache for the inodes in t.
func NewCache(t *Table, b Backend, ttl time.Duration) *Cache {
	c := &Cache{state: t.state, MaxTTL: ttl}
	c.Lookahead = &Lookahead{cache: c, backend: b, dirs: map[object.InodeID]*dirScan{}}
	return c
}

// Stamp records when a listing was requested.
type Stamp struct {
	At    time.Time
	Gen   uint64
	epoch uint64
}

// Stamp must be called before a listing is requested.
func (c *Cache) Stamp() Stamp {
	return Stamp{At: time.Now(), epoch: c.epoch.Load(), Gen: c.Generation()}
}

// AdvanceEpoch invalidates the attributes in all listings requested so far.
func (c *Cache) AdvanceEpoch() { c.epoch.Add(1) }

// cachedAttr is an inode as a response returned it.
type cachedAttr struct {
	n     *object.Inode
	gen   uint64 // the generation at which it was requested
	until time.Time
}

// newDir is a directory that this mount just created. Names outside names do not exist in it.
type newDir struct {
	since, until time.Time
	names        map[string]struct{} // that this mount created, or tried to
}

// maxNewDirNames bounds newDir.names.
const maxNewDirNames = 4096

// Put caches an inode requested at generation gen, until the given time. It does nothing if a newer
// inode or a later change is known.
func (c *Cache) Put(n *object.Inode, gen uint64, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	nd := c.m[n.ID]
	if nd == nil || gen < nd.invalidGen || n.Change < nd.lastEvent || nd.attr != nil && n.Change < nd.attr.n.Change {
		return
	}
	nd.attr = &cachedAttr{n, gen, until}
}

// Outdated reports whether n, requested at generation gen, lacks a known change.
func (c *Cache) Outdated(n *object.Inode, gen uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	lastEvent, invalidGen := c.missed[n.ID], c.lostGen
	if nd := c.m[n.ID]; nd != nil {
		lastEvent, invalidGen = nd.lastEvent, nd.invalidGen
	}
	return gen < invalidGen || n.Change < lastEvent
}

// Get returns the cached inode and its remaining TTL, or nil.
func (c *Cache) Get(ino object.InodeID) (*object.Inode, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	nd := c.m[ino]
	if nd == nil || nd.attr == nil {
		return nil, 0
	}
	stale := c.staleFiles
	if nd.attr.n.IsDir() {
		stale = c.staleDirs
	}
	left := time.Until(nd.attr.until)
	if left <= 0 || nd.attr.gen < stale {
		nd.attr = nil
		return nil, 0
	}
	return nd.attr.n, left
}

// InvalidateFiles invalidates the attributes of all files, and with dirs of all directories too. It
// follows a local change whose response does not name the inode, such as an unlink.
func (c *Cache) InvalidateFiles(dirs bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gen++
	c.staleFiles = c.gen
	if dirs {
		c.staleDirs = c.gen
	}
}

// InvalidateDir invalidates a directory after a remote change to its entries, or an atime update.
func (c *Cache) InvalidateDir(dir object.InodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if nd := c.m[dir]; nd != nil {
		nd.attr, nd.newDir = nil, nil
	}
}

// InvalidateAll invalidates everything, after events were lost.
func (c *Cache) InvalidateAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gen++
	c.lostGen = c.gen
	for _, nd := range c.m {
		nd.invalidGen = c.gen
		nd.attr, nd.newDir, nd.ctime, nd.dentry, nd.noXattrsUntil = nil, nil, nil, Dentry{}, time.Time{}
	}
}

// NoteNewDir records a directory that this mount created. until counts from before the request.
func (c *Cache) NoteNewDir(dir object.InodeID, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if nd := c.m[dir]; nd != nil {
		nd.newDir = &newDir{since: time.Now(), until: until, names: map[string]struct{}{}}
	}
}

// NoteName must be called before this mount changes a name in dir.
func (c *Cache) NoteName(dir object.InodeID, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	nd := c.m[dir]
	switch {
	case nd == nil || nd.newDir == nil:
	case len(nd.newDir.names) >= maxNewDirNames || time.Now().After(nd.newDir.until):
		nd.newDir = nil
	default:
		nd.newDir.names[name] = struct{}{}
	}
}

// NoteLock invalidates Absent after a file lock was granted: its previous owner may have created
// names anywhere.
func (c *Cache) NoteLock() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lockedAt = time.Now()
}

// Absent returns how long name is certain not to exist in dir, or 0 if a lookup is needed.
func (c *Cache) Absent(dir object.InodeID, name string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	nd := c.m[dir]
	if nd == nil || nd.newDir == nil || nd.newDir.since.Before(c.lockedAt) {
		return 0
	}
	if _, put := nd.newDir.names[name]; put {
		return 0
	}
	return max(0, time.Until(nd.newDir.until))
}

// Fresh reports whether attributes fetched at s may still be served: within the TTL, and with no
// change since. A listing fetched before an unlink must not bring the name back.
func (c *Cache) Fresh(s Stamp) bool {
	return time.Since(s.At) <= c.TTL() && s.epoch == c.epoch.Load()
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

// Generation returns the value to read before a request whose response will be cached.
func (c *Cache) Generation() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gen
}

// PutXattrs caches whether an inode, requested at generation gen, has no extended attributes. It
// does nothing if the inode has changed since.
func (c *Cache) PutXattrs(i *object.Inode, gen uint64, ttl time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.m[i.ID]
	if n == nil || gen < n.invalidGen || i.Change < n.lastEvent {
		return
	}
	n.noXattrsUntil = time.Time{}
	if len(i.Xattrs) == 0 {
		n.noXattrsUntil = time.Now().Add(ttl)
	}
}

// NoteChange invalidates an inode, including responses in flight. index is the change's log index,
// or 0 for a local change whose response has none.
func (c *Cache) NoteChange(ino object.InodeID, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gen++
	n := c.m[ino]
	switch {
	case n == nil && index == 0:
		c.lostGen = c.gen
	case n == nil:
		c.noteMissed(ino, index)
	default:
		n.noXattrsUntil, n.attr = time.Time{}, nil
		n.lastEvent = max(n.lastEvent, index)
		n.ctime.noteEvent(index)
		if index == 0 {
			n.invalidGen = c.gen
		}
	}
}

// HasNoXattrs reports whether the inode is cached as having no extended attributes.
func (c *Cache) HasNoXattrs(ino object.InodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.m[ino]
	return n != nil && time.Now().Before(n.noXattrsUntil)
}

// A TTL above one second is safe only while events arrive. When they stop, the mount recalls what
// the kernel has cached. (NOTIFY_INC_EPOCH would do that in one call, but go-fuse lacks it, and it
// would break getcwd for every process on the mount.)

// ShortTTL is the TTL of anything that no event would invalidate, and the longest that the event
// stream may be silent.
const ShortTTL = time.Second

// LongTTL reports whether the kernel caches for longer than ShortTTL, so that lost events require a
// recall. A restricted user's mount does not rely on events, and uses its TTL as given.
func (c *Cache) LongTTL() bool { return c.MaxTTL > ShortTTL && !c.PathHints }

// TTL returns how long a response requested now may be cached.
func (c *Cache) TTL() time.Duration {
	if c.LongTTL() && !c.StreamCurrent.Load() {
		return ShortTTL
	}
	return c.MaxTTL
}
