// Package delegation is the mount's side of delegations: a cache of directories that answers
// exactly as the cluster would, because their leaders recall them before anyone else changes them.
// replication/internal/delegations/DESIGN.md has the protocol.
//
// One mutex guards everything. It is never held during a request, and nothing here calls the
// kernel, so a recall waits for no kernel lock.
package delegation

import (
	"container/list"
	"context"
	"crypto/rand"
	"encoding/hex"
	"hash/maphash"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Client is the part of api.Client that a Cache uses.
type Client interface {
	GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	Delegate(ctx context.Context, dir object.InodeID, seq uint64, cursor string, limit int) (*api.DelegatedPage, error)
	RenewDelegations(ctx context.Context, near object.InodeID, r api.DelegationRenewal) (*api.DelegationsRenewed, error)
	CreateDelegated(ctx context.Context, dir object.InodeID, name string, in api.DelegatedCreate, content []byte) (*api.DelegatedCreated, error)
	ApplyBatch(ctx context.Context, b api.Batch) (*api.BatchApplied, error)
	RenameAndStat(ctx context.Context, from, to object.Spot, f api.RenameFlags) (*api.Renamed, error)
	Unclaim(ctx context.Context, claims []api.DirectoryClaim) error
	SmallFiles(ctx context.Context, inos []object.InodeID, most int) ([]api.SmallFile, error)
}

// Options configure a Cache. All are required.
type Options struct {
	Client Client
	Log    *slog.Logger
	// MemoryBytes bounds the cached directories and prefetched files.
	MemoryBytes int64
	// Begin returns the context of a request that no program waits for.
	Begin func() (context.Context, func())
	// KernelVersion returns the version of a file that the kernel has cached whole, or 0.
	KernelVersion func(object.InodeID) uint64

	// Queue lets calls in claimed directories return before their commit.
	Queue bool
	// Keep returns a context with an idempotency token, and the function that ends the token. PathOf
	// returns a directory's path. Neither may call the Cache.
	Keep   func(context.Context) (context.Context, func())
	PathOf func(object.InodeID) string
	// ReserveFile takes one file of the mount's grant in a bucket with a quota. done is called, perhaps
	// under the Cache's lock, once Queued counts the file or never will.
	ReserveFile func(ctx context.Context, bucket object.InodeID) (ok bool, done func())
	// OnApplied is called when queued calls were committed, and OnFailed when one never will be. No
	// later change is sent until they return.
	OnApplied func([]Applied)
	OnFailed  func(Failed)
	// Unreported reports whether a call has failed, and no program has learned of that. It must not
	// call the Cache.
	Unreported func() bool
}

// Cache is safe for concurrent use. The inodes that it returns are the caller's, but for their
// extended attributes.
type Cache struct {
	Options
	ctx  context.Context // ends with Close
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu       sync.Mutex // guards the fields below, and all that they point to
	closed   bool
	holder   string
	seq      uint64
	channels map[channelID]*channel
	idleSeq  map[string]uint64 // by node: the request that last gave up its leases

	dirs   map[object.InodeID]*dir
	files  map[object.InodeID]*entry // those that a delegation covers
	recent list.List                 // of *dir, the last used first
	bytes  int64
	grants uint64

	acquisitions
	changing map[object.InodeID]*flux
	changed  recentFiles
	exclusive
	queue
	prefetcher
}

// dir is a delegated directory.
type dir struct {
	id      object.InodeID
	channel *channel
	term    uint64
	grant   uint64 // numbers the delegations of the mount
	recent  *list.Element
	bytes   int64

	attr      *object.Inode // nil if unknown
	attrBytes int64
	quotaIn   object.InodeID // its bucket, if that has a quota
	entries   map[string]*entry
	// evicted has the hashes of the names that were dropped from entries to save memory.
	evicted map[uint64]struct{}
	// unknown has the names that this mount has changed with an unknown result, and counts the
	// changes in flight.
	unknown map[string]int
	// Every name up to the cursor filled, or every name if complete, is in one of those three.
	filled   string
	complete bool
	misses   int // requests that a refresh would have saved

	listing *listing // nil when outdated
	claim   claimState
	walk    walkState
}

// isUnlisted reports whether d has no record of a name, which then does not exist if d is complete.
func (d *dir) isUnlisted(name string) bool {
	_, unknown := d.unknown[name]
	return !unknown && d.entries[name] == nil && !d.wasEvicted(name)
}

// wasEvicted may also report a name that was never in d, or that has been cached again.
func (d *dir) wasEvicted(name string) bool {
	_, evicted := d.evicted[maphash.String(nameSeed, name)]
	return evicted
}

var nameSeed = maphash.MakeSeed()

// entry is a name in a dir.
type entry struct {
	parent *dir
	name   string
	id     object.InodeID
	typ    object.FileType
	attr   *object.Inode // of a covered file, if known
	// coverable is set unless the leader has declined to cover the file.
	coverable bool
	marked    bool // its removal may be queued under a claim
	attrBytes int64
	queuedAt  time.Duration // when its create was queued, or 0
}

// entryBytes is the approximate size of an entry with attributes, without its texts, and hashBytes
// that of an evicted one.
const entryBytes, hashBytes = 640, 32

// New returns an empty cache.
func New(o Options) *Cache {
	c := &Cache{Options: o, holder: newHolder(), channels: map[channelID]*channel{}, idleSeq: map[string]uint64{},
		dirs: map[object.InodeID]*dir{}, files: map[object.InodeID]*entry{}, changing: map[object.InodeID]*flux{}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.acquiring = map[object.InodeID]chan struct{}{}
	c.demand, _ = simplelru.NewLRU[object.InodeID, *demand](maxDemands, nil) // the size is valid
	c.claims, c.ranges = map[object.InodeID]claim{}, map[object.PartitionID]*idRange{}
	c.pending, c.tried = map[object.InodeID]int{}, make(chan struct{})
	c.contents, _ = simplelru.NewLRU(maxContents, func(_ object.InodeID, f api.SmallFile) { c.contentBytes -= int64(f.Size) })
	return c
}

func newHolder() string {
	var id object.ClientID
	rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// closeWait bounds how long Close waits for the cluster, which forgets a silent holder by itself.
const closeWait = 2 * time.Second

// Close returns all claims and delegations. Call Drain first.
func (c *Cache) Close() {
	defer time.AfterFunc(closeWait, c.stop).Stop()
	c.returnClaims(0)
	c.mu.Lock()
	c.reset()
	c.closed = true
	c.mu.Unlock()
	c.wg.Wait()
	c.stop()
}

// background runs work in a goroutine, unless the cache is closed. The caller holds mu.
func (c *Cache) background(work func()) bool {
	if !c.closed {
		c.wg.Go(work)
	}
	return !c.closed
}

// begin is Begin for a request that Close ends.
func (c *Cache) begin() (context.Context, func()) {
	ctx, done := c.Begin()
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.ctx, cancel)
	return ctx, func() { stop(); cancel(); done() }
}

// Directories returns how many directories are cached.
func (c *Cache) Directories() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.dirs)
}

// reset drops everything and continues as a new holder, so that a change of the old one that is
// still in flight recalls like anybody's.
func (c *Cache) reset() {
	c.seal()
	for _, ch := range c.channels {
		c.endChannel(ch)
	}
	c.spoilWatches()
	c.holder = newHolder()
	clear(c.ranges)
}

func (c *Cache) holds(d *dir) bool { return c.dirs[d.id] == d }

// drop forgets a directory.
func (c *Cache) drop(d *dir) {
	if !c.holds(d) {
		return
	}
	for _, e := range d.entries {
		c.uncover(e)
	}
	delete(c.dirs, d.id)
	delete(d.channel.dirs, d.id)
	c.recent.Remove(d.recent)
	c.bytes -= d.bytes
	if _, claimed := c.claims[d.id]; claimed {
		c.sweepWithin(claimReturn)
	}
	if c.pending[d.id] > 0 {
		c.orphan(d)
	}
}

// addDir records the delegation of a directory, of which nothing is known yet.
func (c *Cache) addDir(id object.InodeID, ch *channel, term uint64) *dir {
	c.grants++
	d := &dir{id: id, channel: ch, term: term, grant: c.grants, entries: map[string]*entry{}, unknown: map[string]int{}}
	d.recent = c.recent.PushFront(d)
	c.dirs[id], ch.dirs[id] = d, d
	c.charge(d, 2*entryBytes)
	return d
}

// giveUp drops a directory that was not recalled.
func (c *Cache) giveUp(d *dir) {
	if _, busy := c.acquiring[d.id]; !busy {
		d.channel.returned[d.id] = true
	}
	c.drop(d)
}

// trim gives up the least recently used directories beyond the memory limit. A large one that a
// program is filling loses only its entries.
func (c *Cache) trim() {
	for c.bytes > c.MemoryBytes-c.contentLimit() && c.recent.Len() > 0 {
		if d := c.recent.Back().Value.(*dir); d.complete && d.claim.held && len(d.entries) > pageSize {
			c.evictEntries(d)
		} else {
			c.giveUp(d)
		}
	}
}

// evictEntries replaces a directory's entries by the hashes of their names. Those still show that
// a new name is free, which is all that a queued create needs.
func (c *Cache) evictEntries(d *dir) {
	if d.evicted == nil {
		d.evicted = map[uint64]struct{}{}
	}
	before := len(d.evicted)
	for name := range d.entries {
		d.evicted[maphash.String(nameSeed, name)] = struct{}{}
		c.forget(d, name)
	}
	d.entries = map[string]*entry{} // an emptied map keeps its table
	c.charge(d, hashBytes*int64(len(d.evicted)-before))
}

func (c *Cache) charge(d *dir, bytes int64) {
	d.bytes += bytes
	c.bytes += bytes
}

// put sets a name. attr is its file's if the delegation covers that, and otherwise nil.
func (c *Cache) put(d *dir, name string, id object.InodeID, typ object.FileType, attr *object.Inode) *entry {
	c.forget(d, name)
	e := &entry{parent: d, name: name, id: id, typ: typ}
	d.entries[name] = e
	c.charge(d, entryBytes+int64(len(name)))
	if attr != nil {
		if other := c.files[id]; other != nil {
			c.uncover(other)
		}
		e.attr, c.files[id] = cacheable(attr, nil), e
		c.chargeAttr(d, &e.attrBytes, attr)
	}
	return e
}

// chargeAttr replaces the charge for the texts of an inode that is cached in d.
func (c *Cache) chargeAttr(d *dir, charged *int64, n *object.Inode) {
	bytes := int64(len(n.Target) + len(n.ContentType) + object.AttributeBytes(n.Xattrs, nil))
	c.charge(d, bytes-*charged)
	*charged = bytes
}

// forget removes a name, and what is known of its file.
func (c *Cache) forget(d *dir, name string) {
	if e := d.entries[name]; e != nil {
		c.uncover(e)
		delete(d.entries, name)
		c.charge(d, -entryBytes-int64(len(name))-e.attrBytes)
	}
	d.listing = nil
}

func (c *Cache) uncover(e *entry) {
	if c.files[e.id] == e {
		delete(c.files, e.id)
	}
	e.attr = nil
}

// cacheable copies an inode without what is true only at the time of its response. old is the
// cached state that it replaces, or nil.
func cacheable(n, old *object.Inode) *object.Inode {
	kept := *n
	kept.Room, kept.RoomIn, kept.Meta = nil, 0, nil
	// The node that responded may not know of versioning yet. A change of it ends the delegation.
	kept.Keeps = n.Keeps || old != nil && old.Keeps
	return &kept
}

// wait releases mu until event is closed or ctx ends, and reports whether the former happened.
func (c *Cache) wait(ctx context.Context, event <-chan struct{}) bool {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-event:
		return true
	case <-ctx.Done():
		return false
	}
}
