package content

import (
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file is reverted once the client has dropped a change of its content that it had accepted. The
// cluster then has an older state than programs have written, and perhaps read back. Failing the
// descriptors that were open is not enough: a database opens its table again, finds the old pages,
// and builds on them. So a reverted file fails reads, writes and fsync on every descriptor, until a
// truncation to zero replaces its content. Its name can be removed or replaced as usual.

// ErrReverted fails the use of a reverted file.
var ErrReverted = object.Errorf(object.KindIncomplete, "accepted changes to the file were lost; remove or replace it, or mount again")

// RevertedFiles is the set of those files. It is safe for concurrent use, and its lock is taken after
// File.mu.
type RevertedFiles struct {
	// OnAdd is called on a goroutine of its own. Set it before any file is opened.
	OnAdd func(ino object.InodeID, cause error)

	journal  *journal.Journal
	nonempty atomic.Bool // spares each read and write the lock

	mu      sync.Mutex // guards records
	records map[object.InodeID]journal.Record
}

// Check fails if a file is reverted.
func (r *RevertedFiles) Check(ino object.InodeID) error {
	if r.Empty() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, reverted := r.records[ino]; reverted {
		return ErrReverted
	}
	return nil
}

// Empty reports whether no file is reverted.
func (r *RevertedFiles) Empty() bool { return !r.nonempty.Load() }

// Add marks a file as reverted.
func (r *RevertedFiles) Add(ino object.InodeID, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	record, reverted := r.records[ino]
	if reverted {
		return
	}
	r.journal.Put(&record, &journal.Reverted{File: ino})
	r.records[ino] = record
	r.noteSize()
	if r.OnAdd != nil {
		go r.OnAdd(ino, cause)
	}
}

// Remove forgets a file whose outdated content no program can reach any more.
func (r *RevertedFiles) Remove(ino object.InodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.journal.Remove(new(r.records[ino]))
	delete(r.records, ino)
	r.noteSize()
}

func (r *RevertedFiles) inherit() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for record, v := range journal.Inherited[journal.Reverted](r.journal) {
		r.records[v.File] = record
	}
	r.noteSize()
}

// noteSize follows each change of records. The caller holds r.mu.
func (r *RevertedFiles) noteSize() {
	r.nonempty.Store(len(r.records) > 0)
}

// beforeDrop must precede the drop of the file's unsent changes. The file stays usable if they concern
// only attributes, or if the last close has returned their refusal: that program knows that its
// write has failed as a whole. The caller holds fl.mu.
func (fl *File) beforeDrop(cause error) {
	if fl.isScratch() {
		return
	}
	changesContent := fl.draft != nil || fl.dirty.ChangesContent() || fl.flushing != nil && fl.flushing.ChangesContent()
	refusedAtClose := fl.closeRefused && fl.unclosed == 0 && fl.reported != byNoCall
	if changesContent {
		fl.noteDropped(cause)
	}
	if changesContent && (!refusedAtClose || fl.replacing) {
		fl.table.Reverted.Add(fl.ID, cause)
	}
}

// isScratch reports whether the file is a database's shared memory. That has no data to lose: the first program
// to open the database builds it again, and those that have lost their locks fail. The caller holds fl.mu.
func (fl *File) isScratch() bool { return fl.mapped && fl.table.IsSharedMemory(fl.openedAt.Name) }

// truncate sets the file's size in its dirty layer l. The caller holds fl.mu.
func (fl *File) truncate(l *dirty.Layer, size, now int64) {
	if l.Truncate(size, now); size == 0 {
		fl.moved = object.MaxFileSize
	}
	if t := fl.table; size == 0 && (t.Reverted.Check(fl.ID) != nil || t.losses.HasContentOf(fl.ID)) {
		fl.replacing = true
		fl.save() // a successor must find either the truncation or the reverted file
		t.Reverted.Remove(fl.ID)
		t.losses.ReportReplaced(fl.ID)
	}
}
