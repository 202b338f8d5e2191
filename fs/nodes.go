package fs

import (
	"maps"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// node is what the mount remembers of an inode that the kernel knows or that
// is open. A FUSE node id is the inode number itself, so there is no tree of
// nodes to keep in step with renames.
type node struct {
	lookups uint64    // how often the kernel was told of it and has not forgotten it
	cached  uint64    // version that the kernel's page cache holds bytes of; 0: unknown
	sized   uint64    // the oldest version whose size the kernel may have; 0: unknown
	least   int64     // the smallest size that it may have
	most    int64     // and the largest
	rights  [3]uint32 // mode, owner and group, as it was told last
	ended   uint64    // version that was read to its end, so that the last page is there, which a write leaves incomplete
	file    *file     // set while it is open or has unflushed changes
	// bareUntil: until then it is taken to have no extended attributes, as everything
	// else that a lookup told is believed for CacheTTL. The kernel asks for an ACL
	// wherever somebody else than the owner does something.
	bareUntil time.Time
	heard     uint64     // index of the last change that the stream told of
	kernel    uint64     // index of the last change that the kernel was told of by who needed it to know
	asks      time.Time  // until when the kernel's question about the size is expected, or its answer is on its way
	awaited   bool       // that question has not been answered
	unsure    uint64     // nodeTable.moves, when a change was met whose index nobody told
	last      *fuse.Attr // of a directory or a fifo: what it was like when it was last seen

	name  *spot // a name that leads to it, where that is needed: its bucket keeps versions, or the mount is guided or lasting
	also  *spot // another one, of a guided mount: from before, or it is being moved there
	keeps bool  // its bucket keeps versions
	at    spot  // of a directory: where the kernel found it last

	parent   object.InodeID // of a directory; valid while parentAt equals nodeTable.renames
	parentAt uint64

	told  *fact // of a directory that was changed here, or an open file
	ctime *shownCtime
	born  *newborn // of a directory that was made here
}

// maxMissed bounds nodeTable.missed.
const maxMissed = 1 << 10

// nodeTable is safe for concurrent use. Its lock is taken before any file's.
type nodeTable struct {
	mu sync.Mutex // guards what follows
	m  map[object.InodeID]*node
	// open has the files of those that have one.
	open map[object.InodeID]*file
	// names has the nodes with a name.
	names map[spot]object.InodeID
	// guided: requests by a file's number tell names of it, too (limited). Set before the first request.
	guided bool

	// An answer may be older than a change that was heard of while it was on its way,
	// also the first answer that tells of an inode.
	moves  uint64                    // changes that were met
	missed map[object.InodeID]uint64 // node.heard of inodes that are not in m
	lost   uint64                    // node.unsure of those that are in neither

	// What was told of files, and of directories, before these moves is not good any more.
	staleFiles, staleDirs uint64

	renames uint64 // made through this mount; the kernel does not say which inode each one moves

	locked time.Time // when this mount last got a lock
}

func newNodeTable() *nodeTable {
	return &nodeTable{m: map[object.InodeID]*node{}, open: map[object.InodeID]*file{}, names: map[spot]object.InodeID{}, missed: map[object.InodeID]uint64{}}
}

// at returns the node of ino, made where it is missing. The lock is held.
func (t *nodeTable) at(ino object.InodeID) *node {
	n := t.m[ino]
	if n == nil {
		n = &node{sized: math.MaxUint64, least: math.MaxInt64, heard: t.missed[ino], unsure: t.lost}
		delete(t.missed, ino)
		t.m[ino] = n
	}
	return n
}

// tidy drops a node that nobody needs. The lock is held.
func (t *nodeTable) tidy(ino object.InodeID, n *node) {
	if n.lookups == 0 && n.file == nil {
		delete(t.m, ino)
		t.uncall(ino, n.name)
		t.uncall(ino, n.also)
		t.lost = max(t.lost, n.unsure)
		t.miss(ino, n.heard)
	}
}

// miss keeps what was heard of an inode that has no node. The lock is held.
func (t *nodeTable) miss(ino object.InodeID, heard uint64) {
	if heard == 0 {
		return
	}
	if len(t.missed) >= maxMissed {
		clear(t.missed)
		t.lost = t.moves
	}
	t.missed[ino] = max(t.missed[ino], heard)
}

// remember counts one more reference of the kernel.
func (t *nodeTable) remember(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at(ino).lookups++
}

// saw notes what a directory or a fifo that the kernel knows is like: nothing holds them while they are in use.
func (t *nodeTable) saw(ino object.InodeID, a *fuse.Attr) {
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

// lastSeen is what saw noted, or nil. It is never changed.
func (t *nodeTable) lastSeen(ino object.InodeID) *fuse.Attr {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.last
	}
	return nil
}

// stands notes where the kernel found a directory.
func (t *nodeTable) stands(ino, dir object.InodeID, name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.at, n.parent, n.parentAt = spot{dir, name}, dir, t.renames
	}
}

// parent returns a directory's parent, or 0 if it may have moved since that was noted, and the
// count to give to setParent.
func (t *nodeTable) parent(ino object.InodeID) (parent object.InodeID, renames uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil && n.parentAt == t.renames {
		parent = n.parent
	}
	return parent, t.renames
}

func (t *nodeTable) setParent(ino, parent object.InodeID, renames uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.parent, n.parentAt = parent, renames
	}
}

// forgetParents is called after a rename between two directories.
func (t *nodeTable) forgetParents() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renames++
}

// found is told of every change that led a name to an inode, and reports whether the kernel found that there already.
func (t *nodeTable) found(ino, dir object.InodeID, name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || n.at == (spot{dir, name}) {
		return n != nil
	}
	n.at, n.parent = spot{}, 0 // it has moved
	return false
}

// removed is a directory or a fifo that is gone at the cluster, as who has it open, or works
// in it, still sees it: without a link. False: it is none that the kernel knows.
func (t *nodeTable) removed(ino object.InodeID, err error) (a fuse.Attr, ok bool) {
	if !gone(err) {
		return a, false
	}
	last := t.lastSeen(ino)
	if last == nil {
		return a, false
	}
	a = *last
	a.Nlink = 0
	return a, true
}

// asking is taken before a request whose answer bare is told.
func (t *nodeTable) asking() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.moves
}

// bare notes whether an inode has no extended attributes, as an answer says that was
// asked for at asked; nothing, where the inode has changed since.
func (t *nodeTable) bare(i *object.Inode, asked uint64, ttl time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	if n == nil || asked < n.unsure || i.Change < n.heard {
		return
	}
	n.bareUntil = time.Time{}
	if len(i.Xattrs) == 0 {
		n.bareUntil = time.Now().Add(ttl)
	}
}

// moved tells of a change of an inode, and of its index in the log, or 0: a change of
// our own of which no answer tells it. The inode is not taken to be bare any more, by
// no answer from before either.
func (t *nodeTable) moved(ino object.InodeID, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.moves++
	n := t.m[ino]
	switch {
	case n == nil && index == 0:
		t.lost = t.moves
	case n == nil:
		t.miss(ino, index)
	default:
		n.bareUntil, n.told = time.Time{}, nil
		n.heard = max(n.heard, index)
		n.ctime.heard(index)
		if index == 0 {
			n.unsure = t.moves
		}
	}
}

// isBare reports whether an inode may still be taken to have none.
func (t *nodeTable) isBare(ino object.InodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	return n != nil && time.Now().Before(n.bareUntil)
}

// forget takes n references back.
func (t *nodeTable) forget(ino object.InodeID, n uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil {
		nd.lookups -= min(n, nd.lookups)
		t.tidy(ino, nd)
	}
}

// known reports whether the kernel may have the inode cached.
func (t *nodeTable) known(ino object.InodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[ino] != nil
}

// count is how many there are.
func (t *nodeTable) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.m)
}

// file returns the state of an open or unflushed file, or nil.
func (t *nodeTable) file(ino object.InodeID) *file {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.file
	}
	return nil
}

// files returns all of them.
func (t *nodeTable) files() []*file {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.open))
}

// all returns the inodes that the kernel may have.
func (t *nodeTable) all() []object.InodeID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.m))
}

// beyond returns up to limit inodes that are not open, by chance, of those that there are more than most.
func (t *nodeTable) beyond(most, limit int) (some []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ino, n := range t.m {
		if len(some) >= min(limit, len(t.m)-most) {
			break
		}
		if n.file == nil {
			some = append(some, uint64(ino))
		}
	}
	return some
}

// keepCache notes that the page cache will hold bytes of version from now on, whose size
// the kernel has, and reports whether what it holds is of that version already.
func (t *nodeTable) keepCache(ino object.InodeID, version uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.at(ino)
	same := n.cached == version && version != 0
	n.cached, n.sized = version, version
	if !same {
		n.ended = 0
	}
	return same
}

// cacheMoved tells that a change of our own took the content from one version
// to another with nobody's in between; the page cache went along. With from 0
// that is not known, and the next open starts afresh.
func (t *nodeTable) cacheMoved(ino object.InodeID, from, to uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		if from == 0 || n.cached != from {
			to = 0
		}
		if n.cached = to; n.sized == from || to == 0 {
			n.sized = to
		}
	}
}

// telling notes that the kernel is about to be told a record, and returns the ctime to tell.
func (t *nodeTable) telling(i *object.Inode) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	if n == nil {
		return i.Ctime
	}
	n.sized, n.least, n.most = min(n.sized, i.Version), min(n.least, i.Size), max(n.most, i.Size)
	rights := [3]uint32{i.Mode, i.UID, i.GID}
	if n.file != nil && n.rights != rights && n.rights != [3]uint32{} {
		now := time.Now()
		n.file.rightsAt.Store(&now)
	}
	n.rights = rights
	return n.ctime.of(i)
}

// reaches notes that the kernel takes a file to be at least so long, and returns the least that it may.
func (t *nodeTable) reaches(ino object.InodeID, size int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.least, n.most = max(n.least, size), max(n.most, size)
		return n.least
	}
	return size
}

// cut notes that the kernel takes a file to be no longer than a size, or is about to, and reports whether it may have until now.
func (t *nodeTable) cut(ino object.InodeID, size int64) (longer bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		longer = n.most > size
		n.least, n.most = min(n.least, size), min(n.most, size)
	}
	return longer
}

// ends notes that the kernel may take a file to end at a size, after a read that did.
func (t *nodeTable) ends(ino object.InodeID, size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.least = min(n.least, size)
	}
}

// hasRights reports whether the kernel was told a record's mode and owner.
func (t *nodeTable) hasRights(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	return n != nil && n.rights == [3]uint32{i.Mode, i.UID, i.GID}
}

// hasSize reports whether the kernel is certain to have the size of a record's version.
func (t *nodeTable) hasSize(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	return n != nil && n.sized != 0 && n.sized == i.Version
}

// cachedVersion is the version that the page cache holds bytes of, or 0.
func (t *nodeTable) cachedVersion(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.cached
	}
	return 0
}

// tellKernel notes that the kernel is told now what an inode's changes up to one come to.
func (t *nodeTable) tellKernel(ino object.InodeID, change uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.kernel = max(n.kernel, change)
	}
}

// expect notes that the kernel is going to ask for an inode's size, and to rely on the answer.
func (t *nodeTable) expect(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.asks, n.awaited = time.Now().Add(sizeWait), true
	}
}

// asked notes that the kernel asks; the answer may take as long as wait.
func (t *nodeTable) asked(ino object.InodeID, wait time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil && n.awaited && time.Now().Before(n.asks) {
		n.asks = time.Now().Add(wait)
	}
}

// answered reports whether the kernel gets the answer that expect spoke of.
func (t *nodeTable) answered(ino object.InodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || !n.awaited {
		return false
	}
	n.asks, n.awaited = time.Now().Add(sizeAnswer), false
	return true
}

// expected is for how long the kernel is not to be told anything of an inode's attributes.
func (t *nodeTable) expected(ino object.InodeID) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || n.asks.IsZero() {
		return 0
	}
	left := time.Until(n.asks)
	if left <= 0 {
		n.asks = time.Time{}
	}
	return max(0, left)
}

// kernelTold is the last change that tellKernel was called with, or 0.
func (t *nodeTable) kernelTold(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.kernel
	}
	return 0
}

// spot is a name in a directory.
type spot struct {
	dir  object.InodeID
	name string
}
