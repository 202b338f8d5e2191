package content

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var errLostData = object.Errorf(object.KindIncomplete, "earlier writes to the file were lost while it was open")

// discard drops all unsent changes, because their locks or their draft are gone, and records the
// loss. It returns the memory freed. The caller holds Session.Fence and fl.mu.
func (fl *File) discard(why error) (freed int64) {
	if !fl.isDirty() {
		return 0
	}
	fl.beforeDrop(why)
	freed, fl.draft = fl.dropDirty(), nil
	if fl.inFlight != nil {
		fl.inFlight.canceled = true
		fl.flushing.Forget()
	} else if fl.unresolved != nil {
		freed += fl.dropFlushing(fl.unresolved)
	}
	fl.recordLoss(why)
	return freed
}

// recordLoss has fsync report a loss, and stops the file's writers, which would otherwise leave a gap
// behind. The caller holds fl.mu.
func (fl *File) recordLoss(why error) {
	fl.lost = why
	fl.losses++
	fl.stopWriters()
}

// stopWriters fails all further changes through the handles that are open. The caller holds fl.mu.
func (fl *File) stopWriters() {
	for _, h := range fl.handles {
		h.lostData.Store(true)
		h.save()
	}
}

// lastLoss returns the number of losses so far, and the cause of the latest.
func (fl *File) lastLoss() (uint64, error) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.losses, fl.lost
}

// UnreportedLoss returns the cause of a loss that no call has returned, or nil.
func (fl *File) UnreportedLoss() error {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.losses > max(fl.lossesAtOpen, fl.lossesSeen) && fl.reported == byNoCall {
		return fl.lost
	}
	return nil
}

func isWritable(h *Handle) bool { return h.Writable }

// DropChanges discards a file's unsent changes, and fails all further use of the handles that
// counted selects. counted must not use the file.
func (w *Writer) DropChanges(fl *File, why error, counted func(*Handle) bool) {
	w.Session.Fence.Lock()
	fl.mu.Lock()
	for _, h := range fl.handles {
		if counted(h) {
			h.lost.Store(true)
			h.save()
		}
	}
	w.Files.memory.Release(fl.discard(why))
	fl.mu.Unlock()
	w.Session.Fence.Unlock()
	w.Events.DistrustPages(fl.ID)
	w.Log.Error("changes since the last flush could not be stored and were dropped", "inode", fl.ID, "path", w.PathOf(fl.ID), "error", why)
}

// DiscardAll discards the unsent changes of all files, and returns those that had any. queued are the
// files whose queued content is being discarded too. The caller holds Session.Fence.
//
// The frontend may have more, in mappings of the writable files. Those refuse mapped pages until
// AcceptMapped.
func (t *Table) DiscardAll(why error, queued []object.InodeID) (changed []object.InodeID, writable []*File) {
	for _, fl := range t.All() {
		fl.mu.Lock()
		if fl.isDirty() || slices.Contains(queued, fl.ID) {
			changed = append(changed, fl.ID)
			fl.stopWriters()
		}
		if fl.writers > 0 {
			writable = append(writable, fl)
			fl.staleMappings++
		}
		t.memory.Release(fl.discard(why))
		fl.mu.Unlock()
	}
	return changed, writable
}

// AcceptMapped says that the frontend has dropped the pages that it had at DiscardAll.
func (fl *File) AcceptMapped() {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.staleMappings--
}

// dropPage follows the refusal of a page of a shared mapping.
func (w *Writer) dropPage(fl *File, why error) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.mapped = true
	if fl.isScratch() {
		return
	}
	if w.Files.Reverted.Add(fl.ID, why); fl.noteDropped(why) {
		w.Files.NoteLoss(why)
	}
}

// FailCreate fails an open file whose queued create is lost.
func (w *Writer) FailCreate(fl *File, why error) {
	w.DropChanges(fl, why, isWritable)
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.lost, fl.losses = why, fl.losses+1 // also if it had no content
}

// FailContent reverts a file whose queued change of its content is lost, and fails it if it is open.
func (w *Writer) FailContent(ino object.InodeID, why error) {
	w.Files.Reverted.Add(ino, why)
	if fl := w.Files.Get(ino); fl != nil {
		w.FailCreate(fl, why)
	}
	w.Events.DistrustPages(ino)
}

// DistrustProvisional lets any state from the cluster replace one that shows a lost step.
func (fl *File) DistrustProvisional() {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.base.Queued {
		fl.base = new(*fl.base)
		fl.base.Change, fl.base.Ctime = 0, 0
	}
}

// NoteLoss records a lost change for the next SyncAll.
func (t *Table) NoteLoss(cause error) { t.dropped.add(cause, byNoCall) }

// droppedFiles counts files whose changes were dropped although no fsync had reported an error for
// them. It is safe for concurrent use; its lock is taken last.
type droppedFiles struct {
	journal *journal.Journal

	mu     sync.Mutex
	record journal.Record
	by     [reports]droppedCount
}

// droppedCount counts the files that one kind of call has reported.
type droppedCount struct {
	count int
	cause error // of the first
}

// droppedFiles.by has the files that no call has reported, those whose close has, and those that only
// SyncFiles has.
const bySyncFiles, reports = 2, 3

func (d *droppedFiles) add(cause error, call reporter) { d.addTo(&d.by[call], cause) }
func (d *droppedFiles) addSynced(cause error)          { d.addTo(&d.by[bySyncFiles], cause) }

func (d *droppedFiles) addTo(files *droppedCount, cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if files.count++; files.count == 1 {
		files.cause = cause
	}
	d.save()
}

// report returns an error for the dropped files, or nil. It reports each once, so that a later sync can
// succeed. The caller of a sync may ignore its result, so the last report, for the unmount, also has those
// that no close has returned. failing gets the error before the report is recorded.
func (d *droppedFiles) report(last bool, failing func(error)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	unreported, closed, synced := d.by[byNoCall], d.by[byClose], d.by[bySyncFiles]
	all := droppedCount{unreported.count + closed.count, cmp.Or(unreported.cause, closed.cause)}
	if clear(d.by[:]); last {
		all = droppedCount{all.count + synced.count, cmp.Or(synced.cause, all.cause)}
	} else {
		d.by[bySyncFiles] = droppedCount{synced.count + unreported.count, cmp.Or(synced.cause, unreported.cause)}
	}
	if all.count == 0 {
		return nil
	}
	err := fmt.Errorf("changes to %d closed file(s) could not be stored and are lost; the mount's log lists them: %w", all.count, all.cause)
	failing(err)
	d.save()
	return err
}
