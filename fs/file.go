package fs

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fileTable opens and closes files.
type fileTable struct {
	*core
	byID map[object.InodeID]*file // guarded by the lock of core.nodes
}

// file is the state of an inode that is open or has unsent changes. It follows the inode through
// renames. Reads see dirty over flushing over draft over base.
type file struct {
	ino          object.InodeID
	ticket       atomic.Uint64 // the last Inode.Ticket that was not 0
	flushWaiters atomic.Int32  // while nonzero, writes start no spill

	// the size when it last grew beyond the page cache, remotely or by an append
	grownSize atomic.Int64
	appenders atomic.Int32    // handles that write with direct I/O
	cached    icache.OpenFile // shared with the inode table
	stuck     atomic.Bool     // a page invalidation has timed out and is still running
	pages     pageTracker
	// drops counts the times that the pages were dropped without a newer base. checked is its value
	// when base was last fetched for that reason.
	drops, checked atomic.Uint64
	polled         atomic.Uint64 // the latest version for which a poll dropped the pages

	waitingSince atomic.Pointer[time.Time] // since when flushAfterClose has had no success

	mu   sync.Mutex // guards the fields below; never held during a request
	base *object.Inode
	// the directory at which to reserve space; 0 until a response reports a quota or low space
	reserveIn  object.InodeID
	granted    bool // a quota is the only reason for that
	uncovered  bool // the reservation may lack bytes that overwrite
	opens      int
	writers    int
	unclosed   int  // writers with no descriptor closed yet, whose close will flush
	reported   bool // a program has seen an error from close or fsync since the last write
	mapped     bool // written through a mapping
	dirty      *dirty.Layer
	dirtyAt    time.Time    // when the flush timer started
	flushing   *dirty.Layer // being sent; not modified meanwhile
	inFlight   *flushJob    // the job that sends flushing
	draft      *dirty.Draft // staged at the cluster, not yet visible
	spilled    int64        // bytes spilled since dirtyAt was last reset
	unresolved *sender      // the sender of flushing, if one of its requests is indeterminate
	// non-nil while a change waits for appends to be sent; blocks new appends
	draining     chan struct{}
	lost         error  // the cause of the latest loss of changes that will not be retried
	losses       uint64 // counts such losses; each handle tracks how many it has reported
	lossesAtOpen uint64 // the initial lossesSeen of a new handle
	lossesSeen   uint64 // losses that a program, Sync or an unmount is known to have seen
	locks        lockTable

	suidKiller suidKiller
}

// handle is one open of a file: the kernel's fh.
type handle struct {
	file  *file
	write bool
	// bypasses the page cache, and with it the kernel's handling of O_SYNC and the size
	direct     bool
	mappable   bool          // allows a shared writable mapping
	opener     uint32        // the opening thread; 0 if it is in another PID namespace
	unclosed   bool          // counted in file.unclosed; guarded by file.mu
	noAtime    bool          // opened with O_NOATIME
	lossesSeen uint64        // losses that fsync has reported on this handle; guarded by file.mu
	callsSeen  atomic.Uint64 // for lostCalls.report
	prefetch   *readahead.Reader
	locks      handleLocks
}

// handleTable assigns numbers to open files and directories.
type handleTable struct {
	mu   sync.Mutex // guards the fields below
	next uint64
	m    map[uint64]any
}

func newHandleTable() *handleTable { return &handleTable{m: map[uint64]any{}} }

func (t *handleTable) add(h any) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next++
	t.m[t.next] = h
	return t.next
}

func (t *handleTable) remove(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.m[fh]
	delete(t.m, fh)
	return h
}

func (t *handleTable) get(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[fh]
}

// file returns the handle of an open file, or nil.
func (t *handleTable) file(fh uint64) *handle {
	h, _ := t.get(fh).(*handle)
	return h
}

// files returns the handles of all open files.
func (t *handleTable) files() []*handle { return handlesOf[*handle](t) }

// handlesOf returns all handles of one type.
func handlesOf[H any](t *handleTable) (all []H) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.m {
		if h, ok := h.(H); ok {
			all = append(all, h)
		}
	}
	return all
}

// openFile counts one more open of n and returns its state.
func (ft *fileTable) openFile(n *object.Inode, write bool) *file {
	ft.nodes.Lock()
	fl := ft.byID[n.ID]
	if fl == nil {
		fl = &file{ino: n.ID, dirty: dirty.NewLayer()}
		ft.byID[n.ID] = fl
		ft.nodes.OpenLocked(n.ID, &fl.cached)
	}
	fl.mu.Lock()
	ft.nodes.Unlock()
	defer fl.mu.Unlock()
	fl.update(n)
	fl.opens++
	if write {
		fl.writers++
	}
	if fl.opens == 1 {
		ft.holds.Add(n.ID)
	}
	return fl
}

// closeFile undoes one open; the last drops the state. It refuses the last close (closed is false)
// while there are unsent changes, which may have arrived after a flush. If flushErr says why they
// cannot be sent, it drops and returns them instead.
func (ft *fileTable) closeFile(fl *file, write bool, flushErr error) (lost *dirty.Layer, closed bool) {
	ft.nodes.Lock()
	defer ft.nodes.Unlock()
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.opens == 1 && fl.isDirty() && flushErr == nil {
		return nil, false
	}
	fl.opens--
	if write {
		fl.writers--
	}
	if fl.opens > 0 {
		return nil, true
	}
	ft.holds.Remove(fl.ino)
	switch {
	case fl.reported:
	case fl.isDirty():
		ft.writeback.dropped.add(flushErr)
	case fl.losses > fl.lossesSeen:
		ft.writeback.dropped.add(fl.lost)
	}
	if fl.unresolved != nil && fl.inFlight == nil {
		ft.writeback.memory.Release(fl.requeue(fl.unresolved))
		fl.flushing = nil
	}
	if !fl.dirty.Empty() || fl.draft != nil {
		lost = fl.dirty
		ft.writeback.memory.Release(lost.Memory)
		fl.dirty = dirty.NewLayer()
		if fl.draft != nil {
			lost.Bytes += fl.draft.Shape.Bytes
		}
	}
	if ft.byID[fl.ino] == fl {
		delete(ft.byID, fl.ino)
		ft.nodes.CloseLocked(fl.ino, lost != nil)
	}
	return lost, true
}

// update adopts n as the base unless that is already as new. The caller holds fl.mu.
func (fl *file) update(n *object.Inode) {
	if n.Ticket != 0 {
		fl.ticket.Store(n.Ticket)
	}
	// The provisional states of a queued file share a Change.
	if fl.base != nil && cmp.Or(cmp.Compare(n.Change, fl.base.Change), cmp.Compare(n.Ctime, fl.base.Ctime)) <= 0 {
		return // an equal one may come from a listing, without extended attributes
	}
	if fl.base != nil {
		defer func(before int64) {
			if size := fl.view().Size; size > before {
				fl.grownSize.Store(size)
			}
		}(fl.view().Size)
	}
	fl.base = n
	fl.noteSpaceLocked(n)
}

// view returns the inode with this mount's unpublished changes applied. The caller holds fl.mu.
func (fl *file) view() *object.Inode {
	n := *fl.base
	if fl.draft != nil {
		fl.draft.Shape.Apply(&n)
	}
	if fl.flushing != nil {
		fl.flushing.Apply(&n)
	}
	fl.dirty.Apply(&n)
	return &n
}

// isDirty reports whether there is anything to send. The caller holds fl.mu.
func (fl *file) isDirty() bool { return fl.flushing != nil || fl.draft != nil || !fl.dirty.Empty() }

// overlay returns n, just received from the cluster, with this mount's pending changes applied.
func (ft *fileTable) overlay(n *object.Inode) *object.Inode {
	fl := ft.get(n.ID)
	if fl == nil {
		return ft.atimes.overlay(n)
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.update(n)
	return ft.atimes.overlay(fl.view())
}

// storedSize returns the size without this mount's unsent changes.
func (fl *file) storedSize() int64 {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.base.Size
}

// lockedView is view for callers that do not hold fl.mu.
func (fl *file) lockedView() *object.Inode {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.view()
}

// get returns the state of an open or unflushed file, or nil.
func (ft *fileTable) get(ino object.InodeID) *file {
	ft.nodes.Lock()
	defer ft.nodes.Unlock()
	return ft.byID[ino]
}

// all returns every open or unflushed file.
func (ft *fileTable) all() []*file {
	ft.nodes.Lock()
	defer ft.nodes.Unlock()
	return slices.Collect(maps.Values(ft.byID))
}
