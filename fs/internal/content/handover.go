package content

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file records open files for a successor, and restores those of a predecessor.

// fileMutex records its file whenever it is unlocked, so that no call can see a change that the journal
// lacks.
type fileMutex struct {
	sync.Mutex
	file *File // nil if there is no journal
}

func (m *fileMutex) Unlock() {
	if m.file != nil {
		m.file.save()
	}
	m.Mutex.Unlock()
}

func (t *Table) newFile(ino object.InodeID) *File {
	fl := &File{ID: ino, dirty: dirty.NewLayer(), journal: t.journal, reverted: &t.Reverted}
	if t.journal != nil {
		fl.mu.file = fl
	}
	t.byID[ino] = fl
	t.inodes.Open(ino)
	t.references.Add(ino)
	return fl
}

// isUnsent reports whether no successor could serve the file. The caller holds fl.mu.
func (fl *File) isUnsent() bool { return fl.isDirty() || fl.staleMappings > 0 }

// HasUnsent reports whether a successor would find a loss.
func (t *Table) HasUnsent() bool {
	return slices.ContainsFunc(t.All(), func(fl *File) bool {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		return fl.isUnsent()
	})
}

// save brings the file's record up to date. The caller holds fl.mu.
func (fl *File) save() {
	v, n, unsent := &fl.saved, fl.base, fl.isUnsent()
	switch {
	case len(fl.handles) == 0:
		fl.journal.Remove(&fl.record)
	case n != fl.savedBase, v.Unsent != unsent, v.Mapped != fl.mapped, v.Ticket != fl.Ticket.Load(), v.Reported != uint8(fl.reported),
		v.Losses != fl.losses, v.LossesAtOpen != fl.lossesAtOpen, v.LossesSeen != fl.lossesSeen:
		*v = journal.File{ID: fl.ID, Size: n.Size, Mode: n.Mode, UID: n.UID, GID: n.GID, Version: n.Version, Ticket: fl.Ticket.Load(),
			Unsent: unsent, Mapped: fl.mapped, Reported: uint8(fl.reported),
			Losses: fl.losses, LossesAtOpen: fl.lossesAtOpen, LossesSeen: fl.lossesSeen, Lost: journal.ErrorOf(fl.lost)}
		fl.savedBase = n
		fl.journal.Put(&fl.record, v)
	}
}

// SetTicket sets Ticket.
func (fl *File) SetTicket(ticket uint64) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.Ticket.Store(ticket)
}

// Save records a change of CallsSeen, or of what the handle has reported.
func (h *Handle) Save() {
	h.File.mu.Lock()
	defer h.File.mu.Unlock()
	h.save()
}

// save brings the handle's record up to date. The caller holds File.mu.
func (h *Handle) save() {
	v := journal.Handle{ID: h.ID, File: h.File.ID, Writable: h.Writable, Unclosed: h.unclosed, Lost: h.lost.Load(), LostData: h.lostData.Load(),
		LossesSeen: h.lossesSeen, CallsSeen: h.CallsSeen.Load()}
	if v != h.saved && !h.released {
		h.saved = v
		h.File.journal.Put(&h.record, &h.saved)
	}
}

// save records the counts. The caller holds d.mu.
func (d *droppedFiles) save() {
	var v journal.Dropped
	for i, by := range d.by {
		v[i].Count, v[i].Cause = by.count, journal.ErrorOf(by.cause)
	}
	d.journal.Put(&d.record, &v)
}

// Inherit restores the handles in the journal, by their IDs. It calls lost for each file whose unsent
// changes have gone with the predecessor. It must precede all other calls.
func (r *Reader) Inherit(lost func(object.InodeID)) map[uint64]*Handle {
	t := r.writer.Files
	t.Reverted.inherit()
	for record, v := range journal.Inherited[journal.Dropped](t.journal) {
		t.dropped.record = record
		for i, by := range v {
			t.dropped.by[i].count, t.dropped.by[i].cause = by.Count, by.Cause.Err()
		}
	}
	byFile, handles := map[object.InodeID][]*Handle{}, map[uint64]*Handle{}
	for record, v := range journal.Inherited[journal.Handle](t.journal) {
		h := &Handle{ID: v.ID, Writable: v.Writable, unclosed: v.Unclosed, lossesSeen: v.LossesSeen, record: record, saved: v}
		h.CallsSeen.Store(v.CallsSeen)
		h.lost.Store(v.Lost)
		h.lostData.Store(v.LostData)
		byFile[v.File] = append(byFile[v.File], h)
	}
	for record, v := range journal.Inherited[journal.File](t.journal) {
		if v.Unsent {
			lost(v.ID)
		}
		if len(byFile[v.ID]) == 0 { // it was being closed
			if v.Losses > v.LossesSeen {
				t.NoteLoss(v.Lost.Err())
			}
			t.journal.Remove(&record)
			continue
		}
		for _, h := range r.inheritFile(record, v, byFile[v.ID]).handles {
			handles[h.ID] = h
		}
		delete(byFile, v.ID)
	}
	for _, opening := range byFile {
		for _, h := range opening {
			t.journal.Remove(&h.record)
		}
	}
	return handles
}

func (r *Reader) inheritFile(record journal.Record, v journal.File, handles []*Handle) *File {
	fl := r.writer.Files.newFile(v.ID)
	fl.mu.Lock()
	defer fl.mu.Unlock()
	// Its Change is 0, so that any state from the cluster replaces it.
	fl.base = &object.Inode{ID: v.ID, Type: object.TypeRegular, Nlink: 1, Size: v.Size, Mode: v.Mode, UID: v.UID, GID: v.GID, Version: v.Version}
	fl.record, fl.saved, fl.savedBase, fl.mapped, fl.reported = record, v, fl.base, v.Mapped, min(reporter(v.Reported), byFsync)
	fl.losses, fl.lossesAtOpen, fl.lossesSeen, fl.lost = v.Losses, v.LossesAtOpen, v.LossesSeen, v.Lost.Err()
	fl.Ticket.Store(v.Ticket)
	fl.inherited.Store(true)
	for _, h := range handles {
		h.File, h.prefetch = fl, readahead.NewReader(r.Budget, fileSource{r, fl})
		fl.add(h)
	}
	return fl
}

// notePublication records a publication until end is called. chosen says that a program has set its mtime.
func (w *Writer) notePublication(fl *File, p api.Publish, chosen bool) (end func()) {
	var record journal.Record
	if request, err := json.Marshal(p); err == nil && fl.journal != nil {
		fl.journal.Put(&record, &journal.Publication{File: fl.ID, Session: w.Session.Backend.Session(), Request: string(request), ChosenMtime: chosen})
	}
	return func() { fl.journal.Remove(&record) }
}

// FinishPublications repeats those of a crashed worker, before any other change. The fence has stopped
// them wherever they were, and so a long one may have left a file partly new.
func (w *Writer) FinishPublications(ctx context.Context) {
	for record, v := range journal.Inherited[journal.Publication](w.Files.journal) {
		var p api.Publish
		err := json.Unmarshal([]byte(v.Request), &p)
		// In another session, the locks that it relied on may be lost.
		for again := err == nil; again && v.Session == w.Session.Backend.Session(); again = cluster.IsOutage(err) && wait.Sleep(ctx, deliverRetry) == nil {
			err = w.republish(ctx, v, p)
		}
		if ctx.Err() != nil {
			return
		}
		if w.Files.journal.Remove(&record); err != nil && !cluster.IsGone(err) { // otherwise it had ended
			w.Log.Error("cannot finish a change that the crash has interrupted; the file may have only a part of it",
				"inode", v.File, "path", w.PathOf(v.File), "error", err)
		}
	}
}

// republishTimeout bounds the time between looking at a file and publishing over it. A node completes a
// publication whose client has stopped waiting.
const republishTimeout = 5 * time.Second

// NextMountWait is how long the next mount waits for a failed one to finish its publications.
const NextMountWait = 10 * time.Second

// republish repeats a publication, unless another client has written the file since. After an outage
// that may be the next mount, with a program that has recovered from the crash. An untouched file has
// the version that the crashed worker knew, or the mtime that each step of the publication sets. A
// program that has chosen this mtime may choose it again, so that one counts only until the next mount.
func (w *Writer) republish(ctx context.Context, v journal.Publication, p api.Publish) error {
	ctx, cancel := context.WithTimeout(ctx, republishTimeout)
	defer cancel()
	n, err := w.Pipeline.Backend.GetAttr(ctx, v.File)
	if err != nil {
		return err
	}
	fl := w.Files.Get(v.File)
	begun := p.Attr.Mtime != nil && *p.Attr.Mtime == n.Mtime && (!v.ChosenMtime || time.Since(w.began) < NextMountWait)
	untouched := begun || fl != nil && fl.View().Version == n.Version
	if !untouched && !p.Discard {
		return object.Errorf(object.KindConflict, "another client has written the file since, or may have")
	}
	_, err = w.Pipeline.Backend.Publish(ctx, v.File, p)
	return err
}

// IsInherited reports whether the file's state may be the journal's, which has only a few attributes.
func (fl *File) IsInherited() bool { return fl.inherited.Load() }

// Complete fetches what an open would have, if a file IsInherited. fl may be nil. Doing that for all
// files at once would prolong the pause.
func (w *Writer) Complete(caller context.Context, fl *File) error {
	if fl == nil || !fl.IsInherited() {
		return nil
	}
	ctx, done := w.Ops.BeginNow(caller)
	defer done()
	fetch := w.Pipeline.GetAttr
	if fl.State().Writers > 0 {
		fetch = w.Pipeline.GetRoom
	}
	n, err := fetch(ctx, fl.ID)
	if err != nil {
		return err
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.update(n)
	fl.noteSpaceLocked(n)
	fl.inherited.Store(false)
	return nil
}
