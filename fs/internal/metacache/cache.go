// Package metacache is the client's one cache of names and attributes. A record is valid under a
// delegation, and then answers exactly as the cluster would, or until a deadline, which an event may
// bring forward. replication/internal/mounts/delegations/DESIGN.md has the protocol of delegations.
//
// It sends no change: its Writer does, and shows them to it through a View. One mutex guards both. It is
// never held during a request, and nothing here calls the frontend, so a recall waits for no kernel lock.
package metacache

import (
	"container/list"
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Client is the part of api.Client that a Cache uses.
type Client interface {
	Delegate(ctx context.Context, dir object.InodeID, seq uint64, cursor string, limit int) (*api.DelegatedPage, error)
	DelegateEach(ctx context.Context, dirs []object.InodeID, seq uint64, limit int) ([]*api.DelegatedPage, error)
	RenewDelegations(ctx context.Context, near object.InodeID, r api.DelegationRenewal) (*api.DelegationsRenewed, error)
	SmallFiles(ctx context.Context, inos []object.InodeID, most int) ([]api.SmallFile, error)
}

// Options configure a Cache.
type Options struct {
	// Client is nil if the cache must not ask for delegations.
	Client  Client
	Log     *slog.Logger
	Journal *journal.Journal // may be nil
	// MemoryBytes bounds the records, the prefetched files and the queued steps together.
	MemoryBytes int64
	// MaxTTL is how long a record without a delegation is valid.
	MaxTTL time.Duration
	// Now reads a clock that counts suspension.
	Now func() time.Duration
	// Begin returns the context of a request that no program waits for.
	Begin func() (context.Context, func())
	// CachedVersion returns the version of a file that the frontend has cached whole, or 0.
	CachedVersion func(object.InodeID) uint64
}

// Cache is safe for concurrent use. The inodes that it returns under a delegation are the caller's,
// but for their extended attributes. The others must not be modified.
type Cache struct {
	Options
	StreamOpen    atomic.Bool // the event stream is open
	StreamCurrent atomic.Bool // it has delivered within ShortTTL, and its node is not behind

	mu       *op.Monitor // guards the fields below, and all that they point to
	writer   Writer
	holder   string
	seq      uint64
	channels map[channelID]*channel
	idleSeq  map[string]uint64 // by node: the request that last gave up its leases

	dirs, timed      map[object.InodeID]*record // under a delegation, and with a deadline
	recent, expiring list.List                  // of those, the last used first
	files            map[object.InodeID]*File   // those that a delegation covers
	bytes            int64                      // of all records
	timedBytes       int64                      // of those with a deadline
	grants           uint64

	acquisitions
	changeLog
	packing
	changing map[object.InodeID]*flux
	changed  recentFiles
	plain    plainFiles
	prefetcher
	walk walk
}

// record is what is cached of one inode: its attributes and, for a directory, entries.
type record struct {
	id     object.InodeID
	recent *list.Element
	bytes  int64

	attr      *object.Inode // nil if unknown
	attrBytes int64
	entries   map[string]*Entry // those that are not packed
	listing   *listing          // nil when outdated

	// Exactly one of these is set, and says for how long the record is valid.
	*delegation
	*deadline
}

// delegation makes a directory's record exact, for as long as each of its parts has a lease.
type delegation struct {
	parts    []part // the directory itself, and its fragments if it is split
	branches []part // for its files in other partitions
	// shared has the files that it covers and that entries of other directories may have.
	shared  map[*File]struct{}
	grant   uint64         // numbers the delegations of the client
	quotaIn object.InodeID // its bucket, if that has a quota
	// claimAfter is until when a grant has asked the client not to claim it, or 0.
	claimAfter time.Duration

	packedDir
	// unknown has the names that this client has changed with an unknown result, and counts the
	// changes in flight.
	unknown map[string]int
	// absent is a name that a page has lacked. No file has it unless it is in entries, in a block or in unknown.
	absent string
	// Every name up to the cursor filled, or every name if complete, is in entries, in a block or
	// in unknown.
	filled   string
	complete bool
	misses   int // requests that a refresh would have saved

	walk walkState
}

// isUnlisted reports whether d has no record of a name, which then does not exist if d is complete.
func (c *Cache) isUnlisted(d *record, name string) bool {
	_, unknown := d.unknown[name]
	return !unknown && c.entry(d, name) == nil
}

// Entry is a name in a directory.
type Entry struct {
	Name string
	ID   object.InodeID
	Type object.FileType

	parent    *record
	file      *File // nil unless its attributes have come; under a delegation, only a covered file has one
	coverable bool  // unless the leader has declined to cover the file
	changes   uint8 // see EarnsPage
}

// The approximate sizes of a loose entry without its name, of attributes without their texts, of both
// together, and of a delegated directory's record.
const (
	entryBytes, inodeBytes = 200, 440
	fileBytes              = entryBytes + inodeBytes
	delegationBytes        = 720
)

// New returns an empty cache. Call Attach before any other method.
func New(o Options) *Cache {
	c := &Cache{Options: o, holder: newHolder(), channels: map[channelID]*channel{}, idleSeq: map[string]uint64{},
		dirs: map[object.InodeID]*record{}, timed: map[object.InodeID]*record{}, files: map[object.InodeID]*File{}, changing: map[object.InodeID]*flux{}}
	c.mu = op.NewMonitor(o.Begin)
	c.acquiring = map[object.InodeID]chan struct{}{}
	c.demand, _ = simplelru.NewLRU[object.InodeID, *demand](maxDemands, nil) // the size is valid
	c.contents, _ = simplelru.NewLRU(maxContents, func(_ object.InodeID, f api.SmallFile) { c.contentBytes -= int64(f.Size) })
	return c
}

func newHolder() string {
	var id object.ClientID
	rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// Directories returns how many directories are delegated.
func (c *Cache) Directories() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.dirs)
}

// reset drops everything and continues as a new holder, so that a change of the old one that is
// still in flight recalls like anybody's.
func (c *Cache) reset() {
	c.writer.HolderEnding()
	for _, ch := range c.channels {
		c.endChannel(ch)
	}
	c.spoilWatches()
	c.holder = newHolder()
}

// asHolder returns the context of a request that must not end this holder's claims.
func (c *Cache) asHolder(ctx context.Context) context.Context {
	if !c.granted {
		return ctx
	}
	return api.WithHolder(ctx, &api.Holder{ID: c.holder})
}

func (c *Cache) holds(d *record) bool { return c.dirs[d.id] == d }

// drop forgets a record.
func (c *Cache) drop(d *record) {
	if d.deadline != nil {
		delete(c.timed, d.id)
		c.expiring.Remove(d.recent)
		c.charge(d, -d.bytes)
		return
	}
	if !c.holds(d) {
		return
	}
	pending := c.uncoverAll(d)
	delete(c.dirs, d.id)
	all := slices.Concat(d.parts, d.branches)
	for _, p := range all {
		delete(p.channel.dirs, p.id)
	}
	if len(all) > 1 { // a recall takes only one of them
		c.returnParts(d.id, all)
	}
	c.recent.Remove(d.recent)
	c.bytes, c.looseFiles, c.packedFiles = c.bytes-d.bytes, c.looseFiles-d.loose, c.packedFiles-d.files
	c.writer.Dropped(d.id, pending)
}

// addDir records the delegation of a directory, of which nothing is known yet.
func (c *Cache) addDir(id object.InodeID, parts []part) *record {
	c.grants++
	d := &record{id: id, entries: map[string]*Entry{}, delegation: &delegation{parts: parts, grant: c.grants, unknown: map[string]int{}}}
	d.recent = c.recent.PushFront(d)
	c.dirs[id] = d
	for _, p := range parts {
		p.channel.dirs[p.id] = d
		delete(p.channel.returned, p.id)
	}
	c.charge(d, delegationBytes+partBytes*int64(len(parts)-1))
	return d
}

// giveUp drops a directory that was not recalled.
func (c *Cache) giveUp(d *record) {
	c.returnParts(d.id, d.parts)
	c.drop(d)
}

// limit returns the memory for records and queued calls, and used how much of it they take.
func (c *Cache) limit() int64 { return c.MemoryBytes - c.contentLimit() }
func (c *Cache) used() int64  { return c.bytes + c.writer.Bytes() }

// trim drops the records that have expired, of which those with a deadline get a quarter of the memory
// at most. Beyond the limit it packs the least recently used directories, and then gives them up. A
// large one that a program is filling first loses only its attributes.
func (c *Cache) trim() {
	for c.expiring.Len() > 0 {
		d := c.expiring.Back().Value.(*record)
		if c.timedBytes <= c.MemoryBytes/4 && time.Since(d.usedAt) <= c.MaxTTL {
			break
		}
		c.drop(d)
	}
	for c.used() > c.limit() && c.recent.Len() > 0 {
		switch d := c.recent.Back().Value.(*record); {
		case int64(c.looseFiles)*fileBytes > c.limit()/8 && c.packOldest(c.limit()*15/16):
		case d.complete && c.writer.IsClaimed(d.id) && d.count() > pageSize && !d.namesOnly:
			c.keepNamesOnly(d)
		default:
			c.giveUp(d)
		}
	}
}

func (c *Cache) charge(d *record, bytes int64) {
	d.bytes += bytes
	c.bytes += bytes
	if d.deadline != nil {
		c.timedBytes += bytes
	}
}

// put sets a name. attr is as for cover.
func (c *Cache) put(d *record, name string, id object.InodeID, typ object.FileType, attr *object.Inode) *Entry {
	e := c.entry(d, name)
	if e == nil || e.ID != id {
		c.forget(d, name)
		e = &Entry{Name: name, ID: id, Type: typ}
		c.insert(d, e)
	}
	c.cover(e, attr)
	return e
}

// insert adds a loose entry without a file, under a name that d does not have.
func (c *Cache) insert(d *record, e *Entry) {
	e.parent, d.entries[e.Name] = d, e
	c.charge(d, entryBytes+int64(len(e.Name)))
	c.countLoose(d, e, +1)
}

// remove undoes insert.
func (c *Cache) remove(d *record, e *Entry) {
	c.leave(e)
	delete(d.entries, e.Name)
	c.charge(d, -entryBytes-int64(len(e.Name)))
	c.countLoose(d, e, -1)
}

func (c *Cache) countLoose(d *record, e *Entry, by int) {
	if d.delegation != nil && e.Type != object.TypeDirectory {
		d.loose, c.looseFiles = d.loose+by, c.looseFiles+by
	}
}

// chargeAttr replaces the charge for an inode that is cached in d.
func (c *Cache) chargeAttr(d *record, charged *int64, n *object.Inode) {
	bytes := int64(inodeBytes + len(n.Target) + len(n.ContentType) + object.AttributeBytes(n.Xattrs, nil))
	c.charge(d, bytes-*charged)
	*charged = bytes
}

// forget removes a name.
func (c *Cache) forget(d *record, name string) {
	if e := c.entry(d, name); e != nil {
		c.remove(d, e)
	}
	d.listing = nil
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
