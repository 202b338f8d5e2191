// Package icache is the mount's metadata cache. Table tracks what the kernel holds for each inode:
// references, names, size and pages. Cache decides which attributes and names can be served without
// a request, and for how long.
package icache

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// node is the state of an inode that the kernel references or that is open.
type node struct {
	lookups     uint64    // the kernel's reference count
	pageVersion uint64    // the version in the page cache; 0 if unknown
	sizeVersion uint64    // the oldest version whose size the kernel may have; 0 if unknown
	minSize     int64     // the smallest size that the kernel may have
	maxSize     int64     // the largest
	perms       [3]uint32 // the mode, owner and group last sent to the kernel
	eofVersion  uint64    // the version read to its end; a write leaves the last page incomplete
	versions    versionLog
	open        *OpenFile // set while it is open or has unflushed changes
	// noXattrs caches that the inode has no extended attributes. The kernel requests the ACL on
	// every access by anyone but the owner.
	noXattrs     Stamp
	lastEvent    uint64     // log index of the last change seen in an event
	kernelChange uint64     // log index up to which a handler has brought the kernel up to date
	quietUntil   time.Time  // until when a GETATTR is expected, or its reply is in flight
	sizeAwaited  bool       // that GETATTR has not been answered
	invalidGen   uint64     // the generation of the last change whose log index is unknown
	last         *fuse.Attr // of a directory or FIFO: the attributes last sent to the kernel

	name      *Dentry // set if the bucket is versioned, or with PathHints or a long TTL
	altName   *Dentry // with PathHints: the previous name, or the target of a rename in flight
	versioned bool    // its bucket is versioned
	dentry    Dentry  // of a directory: where the kernel last found it

	issued    []issuedName // the names under which the kernel was given it lately
	manyUntil moment       // until when the kernel may use more names than those

	parent   object.InodeID // of a directory; valid while parentAt equals state.renames
	parentAt uint64

	attr    *cachedAttr // of an open file, or a directory that this mount changed
	ctime   *reportedCtime
	content *content // of a small file, if the mount has a disk cache
}

// maxMissed bounds state.missed.
const maxMissed = 1 << 10

// state is shared by Table and Cache.
type state struct {
	mu sync.Mutex // guards the fields below
	m  map[object.InodeID]*node
	// names indexes the nodes that have a name.
	names map[Dentry]object.InodeID
	// PathHints says that requests by inode ID must carry the file's names. Set it before the first
	// request.
	PathHints bool
	// NamesOnly, which needs PathHints, says that a file is usable only while it has a name.
	NamesOnly bool

	// A response can be older than a change reported while it was in flight, even the first
	// response for an inode. These fields detect that.
	gen     uint64                    // the generation: counts changes
	missed  map[object.InodeID]uint64 // node.lastEvent of inodes that are not in m
	lostGen uint64                    // node.invalidGen of inodes that are in neither map

	stale [kinds]uint64 // entries that were requested before these generations are invalid

	dirs     *simplelru.LRU[object.InodeID, *dirNames] // of nodes in m
	dirNames int                                       // how many names those have

	issuance

	renames uint64 // local renames; the kernel does not say which inode each one moves
}

// Table tracks the inodes that the kernel references or that are open. It is safe for concurrent
// use.
type Table struct{ *state }

// New returns an empty table.
func New() *Table {
	t := &state{m: map[object.InodeID]*node{}, names: map[Dentry]object.InodeID{}, missed: map[object.InodeID]uint64{}}
	t.epoch, t.issuedIn = time.Now(), map[object.InodeID]*issuedDir{}
	t.dirs, _ = simplelru.NewLRU(maxDirs, func(_ object.InodeID, d *dirNames) { t.dirNames -= d.charged }) // the size is valid
	return &Table{t}
}

// ensure returns the node of ino, creating it if needed. The caller holds the lock.
func (t *state) ensure(ino object.InodeID) *node {
	n := t.m[ino]
	if n == nil {
		n = &node{sizeVersion: math.MaxUint64, minSize: math.MaxInt64, lastEvent: t.missed[ino], invalidGen: t.lostGen}
		delete(t.missed, ino)
		t.m[ino] = n
	}
	return n
}

// dropIfUnused drops a node that is neither referenced nor open. The caller holds the lock.
func (t *state) dropIfUnused(ino object.InodeID, n *node) {
	if n.lookups == 0 && n.open == nil {
		delete(t.m, ino)
		t.dirs.Remove(ino)
		t.unname(ino, n.name)
		t.unname(ino, n.altName)
		t.lostGen = max(t.lostGen, n.invalidGen)
		t.noteMissed(ino, n.lastEvent)
	}
}

// noteMissed records the last event of an inode that has no node. The caller holds the lock.
func (t *state) noteMissed(ino object.InodeID, lastEvent uint64) {
	if lastEvent == 0 {
		return
	}
	if len(t.missed) >= maxMissed {
		clear(t.missed)
		t.lostGen = t.gen
	}
	t.missed[ino] = max(t.missed[ino], lastEvent)
}

// Remember counts one more kernel reference.
func (t *Table) Remember(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ensure(ino).lookups++
}

// SetLastAttr saves the attributes of a directory or FIFO. No open-file reference keeps those alive
// at the cluster while they are in use.
func (t *Table) SetLastAttr(ino object.InodeID, a *fuse.Attr) {
	if kind := a.Mode & syscall.S_IFMT; kind != syscall.S_IFDIR && kind != syscall.S_IFIFO {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		seen := *a
		n.last = &seen
	}
}

// LastAttr returns the saved attributes, or nil. The caller must not modify them.
func (t *Table) LastAttr(ino object.InodeID) *fuse.Attr {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.last
	}
	return nil
}

// RemovedAttr returns the last attributes, with no links, of a directory or FIFO that is gone at
// the cluster but still in use here.
func (t *Table) RemovedAttr(ino object.InodeID, err error) (a fuse.Attr, ok bool) {
	if !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindStale) {
		return a, false
	}
	last := t.LastAttr(ino)
	if last == nil {
		return a, false
	}
	a = *last
	a.Nlink = 0
	return a, true
}

// Forget drops n kernel references.
func (t *Table) Forget(ino object.InodeID, n uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil {
		nd.lookups -= min(n, nd.lookups)
		t.dropIfUnused(ino, nd)
	}
}

// Has reports whether the kernel may have the inode cached.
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

// All returns the inodes that the kernel may have cached.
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
		if n.open == nil {
			some = append(some, uint64(ino))
		}
	}
	return some
}

// OpenFile is what the table records for as long as a file is open.
type OpenFile struct {
	PermsChangedAt atomic.Pointer[time.Time] // when the kernel was last sent a new mode or owner
}

// Lock locks the table, so that the caller can update its own open files together with it.
func (t *Table) Lock() { t.mu.Lock() }

// Unlock undoes Lock.
func (t *Table) Unlock() { t.mu.Unlock() }

// OpenLocked marks an inode as open. The caller holds the lock.
func (t *Table) OpenLocked(ino object.InodeID, f *OpenFile) { t.ensure(ino).open = f }

// CloseLocked undoes OpenLocked. lost says that the page cache holds changes that were dropped. The
// caller holds the lock.
func (t *Table) CloseLocked(ino object.InodeID, lost bool) {
	n := t.m[ino]
	n.open, n.attr = nil, nil
	if n.ctime != nil && n.ctime.flush == 0 {
		n.ctime = nil
	}
	if lost {
		n.pageVersion, n.sizeVersion = 0, 0
	}
	t.dropIfUnused(ino, n)
}
