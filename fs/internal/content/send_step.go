package content

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/space"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// With --writeback, a flush that one step can express is queued. See ../queue/DESIGN.md.

// maxInline is the most that a flush may copy on its caller's goroutine, in the hope that it needs no wait.
const maxInline = 128 << 10

// asStep returns a layer as one step, if that is possible.
func asStep(l *dirty.Layer) (f pipeline.Flush, ok bool) {
	f.Attr, f.Ctime, f.HandOn = l.PendingAttr(), l.Ctime, l.HandOn
	appended := 0
	for _, e := range l.Extents {
		if n := len(f.Ranges); n > 0 && f.Ranges[n-1].Offset+f.Ranges[n-1].Length == e.Off {
			f.Ranges[n-1].Length += int64(len(e.Data))
		} else {
			f.Ranges = append(f.Ranges, api.Range{Offset: e.Off, Length: int64(len(e.Data))})
		}
		if f.Data = append(f.Data, e.Buffer()); e.Appended {
			appended++
		}
	}
	switch single := len(f.Ranges) == 1; {
	case len(l.Holes) > 0:
		return f, false
	case len(f.Ranges) == 0 && l.Cut >= 0:
		f.Attr.Size = new(l.Cut)
		return f, l.End == l.Cut
	case l.Cut >= 0:
		f.Truncate = true
		return f, single && f.Ranges[0].Offset <= l.Cut && f.Ranges[0].Offset+f.Ranges[0].Length == l.End
	case appended > 0:
		f.Append = true
		return f, single && appended == len(l.Extents) && l.Grow == 0
	}
	return f, l.Grow == 0 && len(f.Ranges) <= api.MaxRanges
}

// mayQueue reports whether the file's changes may be queued, and under the grant of which bucket. They may
// not if the cluster's verdict on their space is still needed, or if an fsync waits only for them. Nor may
// late ones, since a step's condition is on what the mount sees when it is queued.
func (w *Writer) mayQueue(fl *File) (reservedIn object.InodeID, ok bool) {
	if !w.Pipeline.Writeback || fl.IsInherited() || fl.syncs.Load() > 0 && w.Pipeline.IsIdle() {
		return 0, false
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.reserveIn, !fl.late && len(fl.users) < 2 && fl.draft == nil && !fl.uncovered && !fl.unbuffered && (fl.reserveIn == 0 || fl.granted)
}

// queue queues the layer, and reports false if that has to be sent instead. atOnce is as in pipeline.Flush.
func (s *sender) queue(atOnce bool) (bool, error) {
	reservedIn, may := s.w.mayQueue(s.fl)
	if !may || s.job.spill || atOnce && s.layer.Bytes > maxInline || s.w.Files.overdue.nonempty.Load() && s.destroys() {
		return false, nil
	}
	f, ok := asStep(s.layer)
	if !ok {
		return false, nil
	}
	f.ReservedIn, f.AtOnce = reservedIn, atOnce
	s.fl.mu.Lock()
	f.User = s.fl.soleUser()
	s.fl.mu.Unlock()
	f.IsCanceled = func() bool {
		late := s.isLate()
		s.fl.mu.Lock()
		defer s.fl.mu.Unlock()
		return late || s.job.canceled
	}
	ctx, done := s.w.Ops.Background()
	defer done()
	flushed, err := s.w.Pipeline.QueueFlush(ctx, s.fl.ID, f)
	if flushed == nil {
		return false, err
	}
	s.w.sentAt.Store(new(time.Now()))
	s.w.Inodes.NoteFlush(flushed.Inode, s.layer.Ctime)
	if s.w.noteQueued(s.fl, flushed); f.Append && flushed.FormerSize != f.Ranges[0].Offset {
		s.w.Events.DistrustPages(s.fl.ID) // another client appended too
	}
	if f.Append {
		s.fl.noteQueuedAppend(f.Ranges[0].Offset)
	}
	return true, nil
}

// noteQueued records a step whose change the page cache reflects.
func (w *Writer) noteQueued(fl *File, flushed *pipeline.Flushed) {
	n := flushed.Inode
	if w.Events.NoteOwn(n); n.Version != flushed.FormerVersion {
		w.Inodes.AdvancePages(fl.ID, flushed.FormerVersion, n.Version)
	}
	if n.Size < flushed.FormerSize {
		w.Space.NoteFreed()
	}
	fl.Update(n)
}

// awaitEarlier must precede the requests of a layer. One that destroys data needs its users' earlier changes to
// have succeeded, and the conditions need the real version.
func (s *sender) awaitEarlier() (err error) {
	if !s.w.Pipeline.Writeback && !s.w.MayRefuseDestruction() {
		return nil
	}
	ctx, done := s.w.Ops.Background()
	defer done()
	s.fl.mu.Lock()
	// No call returns the refusal of a mapped page, so that would only be another loss.
	users, exempt := slices.Clone(s.fl.users), s.fl.replacing || s.fl.mapped
	s.fl.mu.Unlock()
	if exempt || !s.destroys() {
		users = nil
	}
	for _, user := range users {
		if err := s.w.awaitSuccessOf(ctx, s.fl, user); err != nil {
			return err
		}
	}
	err = s.w.Pipeline.AwaitFile(ctx, s.fl.ID)
	s.fl.mu.Lock()
	defer s.fl.mu.Unlock()
	s.base = s.fl.base
	return err
}

// destroys reports whether the layer, or the draft that it may publish, cuts off or overwrites any bytes.
func (s *sender) destroys() bool {
	first := s.layer.CutAt()
	if l := s.layer; len(l.Extents) > 0 && !l.Extents[0].Appended {
		first = min(first, l.Extents[0].Off)
	}
	if d := s.fl.currentDraft(); d != nil {
		if first = min(first, d.Shape.CutAt()); len(d.Spans) > 0 {
			first = min(first, d.Spans[0].From)
		}
	}
	return first < s.base.Size || len(s.layer.Holes) > 0
}

// queueCopy queues a copy into a file that was just flushed, and reports whether it did.
func (w *Writer) queueCopy(caller context.Context, fl *File, c draftCopy) (bool, error) {
	if _, may := w.mayQueue(fl); !may || c.src == fl.ID || c.length > api.MaxStepBytes {
		return false, nil
	}
	cover, taken, err := w.reserveWrite(caller, fl, c.off, c.length, false)
	defer taken()
	reservedIn, may := w.mayQueue(fl)
	if err != nil || cover != space.Full || !may {
		return false, nil // the cluster gives its verdict
	}
	ctx, done := w.Ops.Begin(caller)
	defer done()
	flushed, err := w.Pipeline.QueueFlush(ctx, fl.ID, pipeline.Flush{Ranges: []api.Range{{Offset: c.off, Length: c.length}},
		Source: c.src, SourceOffset: c.srcOff, ReservedIn: reservedIn, IsCanceled: func() bool { return false }})
	if flushed != nil {
		w.noteQueued(fl, flushed)
	}
	return flushed != nil, err
}
