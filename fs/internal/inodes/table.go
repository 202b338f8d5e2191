// Package inodes tracks what the client has given its frontend of each inode: references, names,
// the ctime, and the version of the content in its page cache.
package inodes

import (
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// node is the state of an inode that the frontend references or that is open.
type node struct {
	lookups uint64 // the frontend's reference count
	open    bool   // or has unflushed changes
	record  journal.Record

	pageVersion uint64 // the version in the page cache; 0 if unknown
	sizeVersion uint64 // the oldest version whose size the frontend may have; 0 if unknown
	eofVersion  uint64 // the version read to its end; a write leaves the last page incomplete
	versions    versionLog
	resolved    resolution
	lastEvent   uint64 // log index of the last change seen in an event
	refreshed   uint64 // log index up to which the frontend has brought itself up to date

	name      *object.Spot // set in a versioned bucket, with PathHints or a long TTL, and for a database's shared memory
	altName   *object.Spot // with PathHints: the previous name, or the target of a rename in flight
	versioned bool         // its bucket is versioned
	dentry    object.Spot  // of a directory: where the frontend last found it

	parent   object.InodeID // of a directory; valid while parentAt equals Table.renames
	parentAt uint64

	last    *object.Inode // of a directory or FIFO: the attributes last given to the frontend
	ctime   *reportedCtime
	content *content // of a small file, if the client has a disk cache
}

// Table is safe for concurrent use. Its lock is taken last.
type Table struct {
	// PathHints says that requests by inode ID must carry the file's names. Set it before the first
	// request.
	PathHints bool
	Journal   *journal.Journal // likewise; it may be nil

	mu      sync.Mutex // guards the fields below
	m       map[object.InodeID]*node
	names   map[object.Spot]object.InodeID // indexes the nodes that have a name
	renames uint64                         // local renames; the frontend does not say which inode each one moves
	saved   journal.Inode                  // reused by save
}

// New returns an empty table.
func New() *Table {
	return &Table{m: map[object.InodeID]*node{}, names: map[object.Spot]object.InodeID{}}
}

// ensure returns the node of ino, creating it if needed. The caller holds the lock.
func (t *Table) ensure(ino object.InodeID) *node {
	n := t.m[ino]
	if n == nil {
		n = &node{sizeVersion: math.MaxUint64}
		t.m[ino] = n
	}
	return n
}

// dropIfUnused drops a node that is neither referenced nor open. The caller holds the lock.
func (t *Table) dropIfUnused(ino object.InodeID, n *node) {
	if n.lookups == 0 && !n.open {
		delete(t.m, ino)
		t.Journal.Remove(&n.record)
		t.unname(ino, n.name)
		t.unname(ino, n.altName)
	}
}

// Remember counts one more frontend reference.
func (t *Table) Remember(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ensure(ino).lookups++
}

// Forget drops n frontend references.
func (t *Table) Forget(ino object.InodeID, n uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil {
		nd.lookups -= min(n, nd.lookups)
		t.dropIfUnused(ino, nd)
	}
}

// Has reports whether the frontend may have the inode cached.
func (t *Table) Has(ino object.InodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[ino] != nil
}

// Len returns the number of inodes.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.m)
}

// All returns the inodes that the frontend may have cached.
func (t *Table) All() []object.InodeID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.m))
}

// Excess picks arbitrary inodes that are not open, up to limit, to bring the table down to most.
func (t *Table) Excess(most, limit int) (some []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ino, n := range t.m {
		if len(some) >= min(limit, len(t.m)-most) {
			break
		}
		if !n.open {
			some = append(some, uint64(ino))
		}
	}
	return some
}

// Open marks an inode as open.
func (t *Table) Open(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ensure(ino).open = true
}

// IsOpen reports whether an inode is open or has unflushed changes.
func (t *Table) IsOpen(ino object.InodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[ino] != nil && t.m[ino].open
}

// Close undoes Open. lost says that the page cache holds changes that were dropped.
func (t *Table) Close(ino object.InodeID, lost bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n.open = false; n.ctime != nil && n.ctime.flush == 0 {
		n.ctime = nil
	}
	if lost {
		n.pageVersion, n.sizeVersion = 0, 0
	}
	t.dropIfUnused(ino, n)
}

// LastAttr returns the attributes that were last shown of a directory or FIFO, or nil. The caller
// must not modify them.
func (t *Table) LastAttr(ino object.InodeID) *object.Inode {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.last
	}
	return nil
}

// NoteEvent records another client's change to an inode, and reports whether the table has that.
func (t *Table) NoteEvent(ino object.InodeID, index uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n != nil {
		n.lastEvent = max(n.lastEvent, index)
		n.ctime.noteEvent(index)
	}
	return n != nil
}

// NoteStall voids what only events would have corrected.
func (t *Table) NoteStall() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, n := range t.m {
		n.ctime, n.dentry = nil, object.Spot{}
	}
}
