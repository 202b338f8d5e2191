package kernel

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// After an open or a lock reveals a new size, the kernel requests it. An invalidation before the
// reply arrives would make it discard the reply and end reads at the old size, so invalidations are
// held back for these periods.
const (
	SizeWait  = 500 * time.Millisecond // for the request
	sizeReply = 50 * time.Millisecond  // for the reply to arrive
)

// node is what the kernel has of an inode that it references or has open.
type node struct {
	lookups uint64    // the kernel's reference count
	minSize int64     // the smallest size that the kernel may have
	maxSize int64     // the largest
	perms   [3]uint32 // the mode, owner and group last sent to the kernel
	record  journal.Record
	ends    sizeRange // the sizes that it may have had since the last write to the open file

	quietUntil  time.Time // until when a GETATTR is expected, or its reply is in flight
	sizeAwaited bool      // that GETATTR has not been answered

	issued    []issuedName // the names under which the kernel was given it lately
	manyUntil moment       // until when the kernel may use more names than those
}

// table has the nodes. It is safe for concurrent use, and its lock is taken last.
type table struct {
	mu   sync.Mutex // guards the fields below
	m    map[object.InodeID]*node
	open map[object.InodeID]*File
	issuance
	dentries
	journal *journal.Journal
	saved   journal.Node // reused by save
}

func newTable() *table {
	return &table{m: map[object.InodeID]*node{}, open: map[object.InodeID]*File{},
		issuance: issuance{epoch: time.Now(), issuedIn: map[object.InodeID]*issuedDir{}},
		dentries: dentries{dirAt: map[object.Spot]object.InodeID{}, spotOf: map[object.InodeID]object.Spot{}, drops: map[uint32]chan struct{}{}}}
}

// ensure returns the node of ino, creating it if needed. The caller holds the lock.
func (t *table) ensure(ino object.InodeID) *node {
	n := t.m[ino]
	if n == nil {
		n = &node{minSize: math.MaxInt64}
		t.m[ino] = n
	}
	return n
}

// forget drops references, and then the node if it is unused. The caller holds the lock.
func (t *table) forget(ino object.InodeID, count uint64) {
	if n := t.m[ino]; n != nil {
		if n.lookups -= min(count, n.lookups); count > 0 {
			t.save(ino, n)
		}
		if n.lookups == 0 && t.open[ino] == nil {
			delete(t.m, ino)
			t.unplace(ino)
		}
	}
}

// Forget drops references that BeforeEntry has counted.
func (k *Kernel) Forget(ino object.InodeID, count uint64) {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	k.table.forget(ino, count)
}

// file returns an open file, or nil.
func (t *table) file(ino object.InodeID) *File {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open[ino]
}

func (t *table) files() []*File {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.open))
}

// BeforeStat precedes a reply with attributes that programs see through stat(2).
func (k *Kernel) BeforeStat(n *object.Inode) {
	k.beforeSize(n)
	k.noteReply(n)
}

// BeforeSetAttr precedes the reply to a SETATTR.
func (k *Kernel) BeforeSetAttr(n *object.Inode, resized bool) {
	if !resized { // during a truncation the kernel writes back no mapped page, so it cannot drop any
		k.beforeSet(n)
	} else {
		k.table.lowerSize(n.ID, n.Size)
		k.table.raiseSize(n.ID, n.Size)
		if fl := k.table.file(n.ID); fl != nil {
			fl.pages.noteTail() // the last page is now a different one
		}
	}
	k.noteReply(n)
}

// noteReply records attributes that are about to be sent to the kernel.
func (k *Kernel) noteReply(i *object.Inode) {
	k.Inodes.NoteSize(i)
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	n, perms := k.table.m[i.ID], [3]uint32{i.Mode, i.UID, i.GID}
	if n == nil {
		return
	}
	if fl := k.table.open[i.ID]; fl != nil && n.perms != perms && n.perms != [3]uint32{} {
		fl.permsChangedAt.Store(new(time.Now()))
	}
	if n.perms != perms || i.Size < n.minSize || i.Size > n.maxSize {
		n.minSize, n.maxSize, n.perms = min(n.minSize, i.Size), max(n.maxSize, i.Size), perms
		k.table.save(i.ID, n)
	}
	n.widenEnds()
}

// mayShrink reports whether the kernel may have a larger size than i's.
func (t *table) mayShrink(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[i.ID] != nil && i.Size < t.m[i.ID].maxSize
}

// raiseSize records that the kernel's size is at least size, and returns its lower bound.
func (t *table) raiseSize(ino object.InodeID, size int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		t.setSizes(ino, n, max(n.minSize, size), max(n.maxSize, size))
		return n.minSize
	}
	return size
}

// lowerSize records that the kernel's size is, or is about to be, at most size. It reports whether
// it may have been larger.
func (t *table) lowerSize(ino object.InodeID, size int64) (longer bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		longer = n.maxSize > size
		t.setSizes(ino, n, min(n.minSize, size), min(n.maxSize, size))
	}
	return longer
}

// noteShortRead records that a short read may have lowered the kernel's size.
func (t *table) noteShortRead(ino object.InodeID, size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		t.setSizes(ino, n, min(n.minSize, size), n.maxSize)
	}
}

// hasPerms reports whether the kernel was sent i's mode, owner and group.
func (t *table) hasPerms(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	return n != nil && n.perms == [3]uint32{i.Mode, i.UID, i.GID}
}

// expectGetattr records that the kernel will request the inode's size and rely on the reply.
func (t *table) expectGetattr(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.quietUntil, n.sizeAwaited = time.Now().Add(SizeWait), true
	}
}

// BeginGetAttr extends the quiet period by up to timeout when the expected GETATTR arrives. Call
// EndGetAttr with its reply.
func (k *Kernel) BeginGetAttr(ino object.InodeID, timeout time.Duration) {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	if n := k.table.m[ino]; n != nil && n.sizeAwaited && time.Now().Before(n.quietUntil) {
		n.quietUntil = time.Now().Add(timeout)
	}
}

// EndGetAttr ends the quiet period once the reply has had time to arrive.
func (k *Kernel) EndGetAttr(ino object.InodeID) {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	if n := k.table.m[ino]; n != nil && n.sizeAwaited {
		n.quietUntil, n.sizeAwaited = time.Now().Add(sizeReply), false
		time.AfterFunc(sizeReply, k.wake.Notify)
	}
}

// quietFor returns how long invalidations of the inode's attributes must be held back.
func (t *table) quietFor(ino object.InodeID) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || n.quietUntil.IsZero() {
		return 0
	}
	left := time.Until(n.quietUntil)
	if left <= 0 {
		n.quietUntil = time.Time{}
	}
	return max(0, left)
}
