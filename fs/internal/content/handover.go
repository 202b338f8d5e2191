package content

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file records open files for a successor, and restores those of a predecessor.

// fileMutex records its file whenever it is unlocked, so that no call can see a change that the journal
// lacks.
type fileMutex struct {
	sync.Mutex
	file *File
}

func (m *fileMutex) Unlock() {
	m.file.save()
	m.Mutex.Unlock()
}

// newFile adds a file with some inherited changes, or nil.
func (t *Table) newFile(ino object.InodeID, c *dirty.Changes) *File {
	fl := &File{ID: ino, journal: t.journal, table: t, lateness: lateness{tail: object.MaxFileSize, moved: object.MaxFileSize}}
	if fl.mu.file = fl; c != nil {
		fl.store, fl.dirty, fl.flushing, fl.draft, fl.dirtyAt = c.Store, c.Top, c.Flushing, c.Draft, c.Since
	} else {
		fl.store = dirty.NewStore(t.arena, ino)
		fl.dirty = fl.store.NewLayer()
	}
	t.byID[ino] = fl
	t.inodes.Open(ino)
	t.references.Add(ino)
	return fl
}

// save brings the records of the file and its changes up to date, all at once. The caller holds fl.mu.
func (fl *File) save() {
	if !fl.isDirty() {
		fl.noteClean()
	}
	draft := fl.draft
	if len(fl.handles) == 0 {
		fl.store.Tx.Remove(&fl.record)
		draft = nil
	} else if fl.journal != nil {
		fl.saveState()
	}
	fl.store.Commit(fl.dirty, fl.flushing, draft, fl.dirtyAt)
}

func (fl *File) saveState() {
	n := fl.base
	v := journal.File{ID: fl.ID, Size: n.Size, Mode: n.Mode, UID: n.UID, GID: n.GID, Version: n.Version, Ticket: fl.Ticket.Load(),
		Mapped: fl.mapped, Reported: uint8(fl.reported), Lost: fl.saved.Lost,
		Losses: fl.losses, LossesAtOpen: fl.lossesAtOpen, LossesSeen: fl.lossesSeen, LossesSynced: fl.lossesSynced,
		ReserveIn: fl.reserveIn, Granted: fl.granted, Uncovered: fl.uncovered, Overdue: fl.overdue != nil, Replacing: fl.replacing,
		Seen: fl.seen, User: uint32(fl.soleUser()), Late: fl.late, Tail: object.MaxFileSize - fl.tail, Moved: object.MaxFileSize - fl.moved}
	if fl.flushing != nil {
		v.Seen = fl.flushingSeen
	}
	if !fl.isDirty() { // they mean nothing, and need no record
		v.Seen, v.User = fl.saved.Seen, fl.saved.User
	}
	if v != fl.saved {
		v.Lost = journal.ErrorOf(fl.lost)
		fl.saved = v
		fl.store.Tx.Put(&fl.record, &fl.saved)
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
		LossesSeen: h.lossesSeen, CallsSeen: h.CallsSeen.Load(), User: uint32(h.user)}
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

// Inherit restores the files in the journal with their changes, and returns their handles by ID. It must
// precede all other calls, and follow every other adoption of buffers. crashed says that a fence will follow.
func (r *Reader) Inherit(resume cluster.ResumeFunc, crashed bool) map[uint64]*Handle {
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
		h := &Handle{ID: v.ID, Writable: v.Writable, unclosed: v.Unclosed, lossesSeen: v.LossesSeen, user: op.User(v.User), record: record, saved: v}
		h.CallsSeen.Store(v.CallsSeen)
		h.lost.Store(v.Lost)
		h.lostData.Store(v.LostData)
		byFile[v.File] = append(byFile[v.File], h)
	}
	changes := dirty.Inherit(t.arena)
	for record, v := range journal.Inherited[journal.File](t.journal) {
		if len(byFile[v.ID]) == 0 { // no handle is left to report its losses
			if v.Losses > v.LossesSeen {
				t.NoteLoss(v.Lost.Err())
			}
			t.journal.Remove(&record)
			continue
		}
		fl := r.inheritFile(record, v, byFile[v.ID], changes[v.ID], resume)
		if fl.unresolved != nil {
			fl.unresolved.beforeFence = crashed
		}
		for _, h := range fl.handles {
			handles[h.ID] = h
		}
		delete(byFile, v.ID)
		delete(changes, v.ID)
	}
	for _, c := range changes { // only a damaged journal has any
		c.Drop()
	}
	for _, opening := range byFile {
		for _, h := range opening {
			t.journal.Remove(&h.record)
		}
	}
	return handles
}

func (r *Reader) inheritFile(record journal.Record, v journal.File, handles []*Handle, c *dirty.Changes, resume cluster.ResumeFunc) *File {
	t := r.writer.Files
	fl := t.newFile(v.ID, c)
	fl.mu.Lock()
	defer fl.mu.Unlock()
	// Its Change is 0, so that any state from the cluster replaces it.
	fl.base = &object.Inode{ID: v.ID, Type: object.TypeRegular, Nlink: 1, Size: v.Size, Mode: v.Mode, UID: v.UID, GID: v.GID, Version: v.Version}
	fl.record, fl.saved, fl.mapped, fl.reported = record, v, v.Mapped, min(reporter(v.Reported), byFsync)
	fl.losses, fl.lossesAtOpen, fl.lossesSeen, fl.lossesSynced, fl.lost = v.Losses, v.LossesAtOpen, v.LossesSeen, v.LossesSynced, v.Lost.Err()
	fl.reserveIn, fl.granted, fl.uncovered, fl.replacing = v.ReserveIn, v.Granted, v.Uncovered, v.Replacing
	fl.tail, fl.moved = object.MaxFileSize-v.Tail, object.MaxFileSize-v.Moved
	fl.changes = 1 // the dirty layer's, which come after those of an inherited sender
	fl.seen, fl.flushingSeen, fl.users = v.Seen, v.Seen, []op.User{op.User(v.User)}
	fl.Ticket.Store(v.Ticket)
	fl.inherited.Store(true)
	for _, h := range handles {
		h.File, h.prefetch = fl, readahead.NewReader(r.Budget, fileSource{r, fl})
		fl.add(h)
	}
	if v.Overdue {
		fl.beginOverdue()
	} else if w := r.writer; v.Late || time.Since(fl.dirtyAt)-lapse > max(w.AppendDelay, w.OverwriteDelay) { // the worker was stopped
		fl.markLate()
	}
	if t.memory.Release(-fl.dirty.Memory); fl.flushing == nil {
		return fl
	}
	t.memory.Release(-fl.flushing.Memory)
	if t.journal.IsDamaged() { // its extents may not be those that its progress counts
		return fl
	}
	if s := r.writer.inheritSender(fl, resume); s.pending != nil {
		fl.unresolved = s
	} else {
		t.memory.Release(fl.requeue(s))
	}
	return fl
}

// Reservations returns the directories at which unsent data counts, and whether that is under a quota.
func (t *Table) Reservations() map[object.InodeID]bool {
	granted := map[object.InodeID]bool{}
	for _, fl := range t.All() {
		fl.mu.Lock()
		if fl.reserveIn != 0 && fl.isDirty() {
			granted[fl.reserveIn] = fl.granted
		}
		fl.mu.Unlock()
	}
	return granted
}

// ResolveInherited learns the outcome of each request that a crashed worker has left indeterminate. It lasts
// as long as an outage.
func (w *Writer) ResolveInherited() {
	_ = w.eachFile(func(fl *File) error {
		for job := w.beginResolving(fl); job != nil; job = w.beginResolving(fl) {
			if job.wait(w.Ops.Context) != nil || job.err != nil && wait.Sleep(w.Ops.Context, deliverRetry) != nil {
				break
			}
		}
		return nil
	})
}

// beginResolving returns the job that resolves a file's inherited request, or nil if it has none.
func (w *Writer) beginResolving(fl *File) *flushJob {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	switch {
	case fl.unresolved == nil || !fl.unresolved.beforeFence:
		return nil
	case fl.inFlight != nil:
		return fl.inFlight
	}
	return w.launchAll(fl)
}

// Pause returns once no flush is in flight, and keeps the timer from starting any until resume is called.
func (w *Writer) Pause(ctx context.Context) (resume func(), _ error) {
	w.paused.Store(true)
	resume = func() { w.paused.Store(false) }
	for w.jobs.Load() > 0 { // one may outlast its file
		if wait.Sleep(ctx, time.Millisecond) != nil {
			return resume, context.Cause(ctx)
		}
	}
	return resume, nil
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
	n, err := w.fetchOpened(ctx, fl)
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

// fetchOpened returns an open file's inode, with its space if it has a writer.
func (w *Writer) fetchOpened(ctx context.Context, fl *File) (*object.Inode, error) {
	if fl.State().Writers > 0 {
		return w.Pipeline.GetRoomOfOpen(ctx, fl.ID)
	}
	return w.Pipeline.GetAttr(ctx, fl.ID)
}

// complete is Complete before the requests of a layer, which depend on the file's size.
func (s *sender) complete() error {
	err := s.w.Complete(s.w.Ops.Context, s.fl)
	s.fl.mu.Lock()
	defer s.fl.mu.Unlock()
	if s.base.Change == 0 {
		s.base = s.fl.base
	}
	return err
}
