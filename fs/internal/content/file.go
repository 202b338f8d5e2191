// Package content has the bytes of open files: unflushed changes over the cluster's version. A
// Writer buffers and flushes changes, and a Reader serves reads.
package content

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Table has the files that are open or have unsent changes. It is safe for concurrent use.
type Table struct {
	Reverted RevertedFiles
	// IsSharedMemory reports whether a name may be that of a database's shared memory. Set it before any file is opened.
	IsSharedMemory func(name string) bool
	// OnDrop, if not nil, learns under a file's lock that it loses content, and whether that needs a report. It
	// serves tests.
	OnDrop func(file object.InodeID, at object.Spot, cause error, unreported bool)

	inodes     *inodes.Table
	references *session.References
	memory     *membuf.Limiter // for dirty and flushing layers
	dropped    droppedFiles
	losses     *queue.Losses
	overdue    overdueFiles
	journal    *journal.Journal
	arena      *arena.Arena
	calls      *calls.Table

	mu   sync.Mutex // guards byID; taken before File.mu
	byID map[object.InodeID]*File
}

// NewTable returns an empty table, whose files buffer up to a number of bytes in a. It shares t's journal.
func NewTable(t *inodes.Table, refs *session.References, a *arena.Arena, c *calls.Table, losses *queue.Losses, memory int64) *Table {
	return &Table{inodes: t, references: refs, memory: membuf.NewLimiter(memory), journal: t.Journal, arena: a, calls: c, dropped: droppedFiles{journal: t.Journal},
		Reverted: RevertedFiles{journal: t.Journal, records: map[object.InodeID]journal.Record{}},
		byID:     map[object.InodeID]*File{}, losses: losses, overdue: overdueFiles{byFile: map[*File]*delay{}}}
}

// File is the state of an inode that is open or has unsent changes. It follows the inode through
// renames. Reads see dirty over flushing over draft over base.
type File struct {
	ID object.InodeID
	// Ticket is the last Inode.Ticket that was not 0.
	Ticket atomic.Uint64
	// GrownSize is the size when it last grew beyond the page cache, remotely or by an append.
	GrownSize atomic.Int64
	// Polled is the latest version for which a poll dropped the pages.
	Polled atomic.Uint64

	flushWaiters atomic.Int32 // while nonzero, writes start no spill
	syncs        atomic.Int32 // the fsyncs among those
	// drops counts the calls of NoteDropped. checked is its value when base was last fetched for
	// that.
	drops, checked atomic.Uint64
	waitingSince   atomic.Pointer[time.Time] // since when FlushMapped has had no success
	inherited      atomic.Bool               // see Writer.Complete
	journal        *journal.Journal
	table          *Table

	mu   fileMutex // guards the fields below; never held during a request
	base *object.Inode
	// the directory at which to reserve space; 0 until a response reports a quota or low space
	reserveIn  object.InodeID
	granted    bool // a quota is the only reason for that
	uncovered  bool // the reservation may lack bytes that overwrite, or that are older than it
	unbuffered bool // as Inode.WriteThrough
	handles    []*Handle
	writers    int
	unclosed   int      // writers with no descriptor closed yet, whose close will flush
	reported   reporter // of an error since the last write
	mapped     bool     // written through a mapping
	store      *dirty.Store
	dirty      *dirty.Layer
	changes    uint64       // counts those made to dirty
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
	lossesSeen   uint64 // losses that an fsync or SyncAll has reported
	lossesSynced uint64 // losses that SyncFiles has reported
	// staleMappings is nonzero while mapped pages may have been written under locks that are lost.
	staleMappings int
	closeRefused  bool        // the latest close of a writer has returned the refusal of all that is unsent
	replacing     bool        // it had lost content, and the truncation that has ended that may be unsent
	removed       bool        // a program has removed its last name
	openedAt      object.Spot // the name of its latest open for writing, if that is known
	users         []op.User   // who have made the unsent changes

	lateness
	overdue      *delay    // nil unless it is
	syncFailedAt time.Time // when a close or an fsync last did
	refusal      error     // of the latest flush, if that has a verdict

	suidKiller suidKiller

	record journal.Record
	saved  journal.File
}

// Handle is one open of a file.
type Handle struct {
	ID       uint64 // in the journal
	File     *File
	Writable bool
	// CallsSeen is for queue.Losses.Report.
	CallsSeen atomic.Uint64

	lost       atomic.Bool // a lock or written data was lost, so every further operation fails
	lostData   atomic.Bool // its file lost unsent data, so every further change fails
	locked     atomic.Bool // its file got an object lock, so further changes fail, except for mapped pages
	unclosed   bool        // counted in File.unclosed; guarded by File.mu
	lossesSeen uint64      // losses that fsync has reported on this handle; guarded by File.mu
	prefetch   *readahead.Reader

	// These are guarded by File.mu too.
	record              journal.Record
	saved               journal.Handle
	user                op.User // who has opened it, if it is Writable
	releasing, released bool
}

// MarkLost fails all further use of the handle.
func (h *Handle) MarkLost() {
	h.lost.Store(true)
	h.Save()
}

// open adds a handle to n, whose reads prefetch through the result of a function.
func (t *Table) open(n *object.Inode, write bool, prefetch func(*File) *readahead.Reader) *Handle {
	t.mu.Lock()
	fl := t.byID[n.ID]
	if fl == nil {
		fl = t.newFile(n.ID, nil)
	}
	fl.mu.Lock()
	t.mu.Unlock()
	defer fl.mu.Unlock()
	fl.update(n)
	fl.noteSpaceLocked(n)
	// As with errseq_t, a new handle reports a loss that nobody has seen.
	h := &Handle{ID: t.journal.NewID(), File: fl, Writable: write, unclosed: write, lossesSeen: fl.lossesAtOpen, prefetch: prefetch(fl)}
	fl.add(h)
	return h
}

// add adds a handle. The caller holds fl.mu.
func (fl *File) add(h *Handle) {
	if fl.handles = append(fl.handles, h); h.Writable {
		fl.writers++
	}
	if h.unclosed {
		fl.unclosed++
	}
	h.save()
}

// close removes a handle; the last drops the file. It refuses the last (closed is false) while there
// are unsent changes, which may have arrived after a flush. If flushErr says why they cannot be sent,
// it drops and returns them instead.
func (t *Table) close(h *Handle, flushErr error) (lost *dirty.Layer, closed bool) {
	fl := h.File
	t.mu.Lock()
	defer t.mu.Unlock()
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if len(fl.handles) == 1 && fl.isDirty() && flushErr == nil {
		return nil, false
	}
	if len(fl.handles) == 1 {
		fl.beforeDrop(flushErr)
	}
	if h.Writable {
		fl.writers--
	}
	if fl.writers == 0 {
		fl.moved = object.MaxFileSize
	}
	h.released = true
	fl.store.Tx.Remove(&h.record)
	i := slices.Index(fl.handles, h)
	if fl.handles = slices.Delete(fl.handles, i, i+1); len(fl.handles) > 0 {
		return nil, true
	}
	t.references.Remove(fl.ID)
	switch {
	case fl.reported == byFsync, fl.isScratch():
	case fl.isDirty():
		t.dropped.add(flushErr, fl.reported)
	case fl.losses > max(fl.lossesSeen, fl.lossesSynced):
		t.dropped.add(fl.lost, fl.reported)
	case fl.losses > fl.lossesSeen:
		t.dropped.addSynced(fl.lost)
	}
	if fl.unresolved != nil && fl.inFlight == nil {
		t.memory.Release(fl.requeue(fl.unresolved))
	}
	if !fl.dirty.Empty() || fl.draft != nil {
		if lost = fl.dirty; fl.draft != nil {
			lost.Bytes += fl.draft.Shape.Bytes
		}
	}
	if t.memory.Release(fl.dropDirty()); fl.flushing != nil {
		fl.flushing.Forget()
	}
	delete(t.byID, fl.ID)
	fl.catchUp()
	t.inodes.Close(fl.ID, lost != nil)
	return lost, true
}

// Get returns the state of an open or unflushed file, or nil.
func (t *Table) Get(ino object.InodeID) *File {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[ino]
}

// All returns every open or unflushed file.
func (t *Table) All() []*File {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.byID))
}

// Memory returns the current and the peak bytes of unflushed writes.
func (t *Table) Memory() (used, peak int64) { return t.memory.Stats() }

// Overlay returns n, just received from the cluster, with this client's pending changes applied.
func (t *Table) Overlay(n *object.Inode) *object.Inode {
	fl := t.Get(n.ID)
	if fl == nil {
		return n
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.update(n)
	return fl.view()
}

// Update adopts n as the cluster's state, unless the file has one that is as new.
func (fl *File) Update(n *object.Inode) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.update(n)
}

// update is Update for a caller that holds fl.mu.
func (fl *File) update(n *object.Inode) {
	if n.Ticket != 0 {
		fl.Ticket.Store(n.Ticket)
	}
	// Provisional states have the Change of the last committed one.
	if fl.base != nil && cmp.Or(cmp.Compare(n.Change, fl.base.Change), cmp.Compare(n.Ctime, fl.base.Ctime)) <= 0 {
		return // an equal one may come from a listing, without extended attributes
	}
	if fl.base != nil {
		defer func(before int64) {
			if size := fl.view().Size; size > before {
				fl.GrownSize.Store(size)
			}
		}(fl.view().Size)
	}
	fl.base = n
	fl.noteSpaceLocked(n)
}

// view returns the inode with this client's unpublished changes applied. The caller holds fl.mu.
func (fl *File) view() *object.Inode {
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

// ctime returns that of view, without allocating. The caller holds fl.mu.
func (fl *File) ctime() int64 {
	ctime := max(fl.base.Ctime, fl.dirty.Ctime)
	if fl.draft != nil {
		ctime = max(ctime, fl.draft.Shape.Ctime)
	}
	if fl.flushing != nil {
		ctime = max(ctime, fl.flushing.Ctime)
	}
	return ctime
}

// noteClean forgets what has described the unsent changes. The caller holds fl.mu.
func (fl *File) noteClean() {
	fl.catchUp()
	fl.users, fl.refusal = fl.users[:0], nil
	if fl.base == nil || !fl.base.Queued {
		fl.tail = object.MaxFileSize
	}
}

// isDirty reports whether there is anything to send. The caller holds fl.mu.
func (fl *File) isDirty() bool { return fl.flushing != nil || fl.draft != nil || !fl.dirty.Empty() }

// View returns the inode with this client's unpublished changes applied.
func (fl *File) View() *object.Inode {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.view()
}

// State is a file at one moment.
type State struct {
	Stored  *object.Inode // the last known at the cluster; it must not be modified
	Dirty   bool          // there is something to send
	Handles int
	Writers int
	// Draining says that a change waits for appends to be sent.
	Draining bool
	// Mapped says that it was written through a shared mapping.
	Mapped bool
	// Closed says that each writer has had a Close, so that only mappings may be left.
	Closed bool
}

// State returns the file's state.
func (fl *File) State() State {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return State{fl.base, fl.isDirty(), len(fl.handles), fl.writers, fl.draining != nil, fl.mapped, fl.unclosed == 0}
}

// NoteDropped makes the next read fetch the inode first. A frontend that gets no attributes between
// dropping its pages and reading them again calls it.
func (fl *File) NoteDropped() { fl.drops.Add(1) }

// NoteAccess applies an access time that the cluster has taken.
func (fl *File) NoteAccess(a api.Access) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.base.Atime == a.Was {
		fl.base = new(*fl.base)
		fl.base.Atime = a.At
	}
}
