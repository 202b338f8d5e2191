package content

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A late change applies only to the state that it saw. See "Late writes" in fs/DESIGN.md.

const (
	// lapse is the time without contact after which all that is unsent is late. It is that after which a
	// mount is unsure of its locks.
	lapse = 20 * time.Second
	// maxRefreshes is how often a request that is not late looks at its file again, before it drops its
	// condition. A slow writer would otherwise never get past a fast one.
	maxRefreshes = 2
	// maxGuarded bounds the ranges in a condition.
	maxGuarded = api.MaxRanges / 2
)

var errAppendMoved = object.Errorf(object.KindOvertaken, "an append to the file was late, and is not at the offset that it was given; close the file, and open it again")

// lateness is the part of a File that says what its unsent changes may replace. File.mu guards it.
type lateness struct {
	// seen is the file's Change when the dirty layer began, and flushingSeen that for the flushing one.
	seen, flushingSeen uint64
	// late lasts until the first lateChanges of File.changes are stored.
	late        bool
	lateChanges uint64
	// tail is the offset of a queued append on which unsent changes may build, and moved that which a late
	// append was given, but has not got. Each is object.MaxFileSize if there is none.
	tail, moved int64
}

// committedChange returns the last entry whose effect base is known to have. The caller holds fl.mu.
func (fl *File) committedChange() uint64 {
	if n := fl.base; n.Version < inodes.Provisional { // an inherited state has no Change
		return max(n.Change, n.Version)
	}
	return fl.base.Change
}

// markLate makes all that is unsent late. The caller holds fl.mu.
func (fl *File) markLate() {
	if fl.isDirty() {
		fl.late, fl.lateChanges = true, fl.changes
	}
}

// catchUp follows the end of all late changes. The caller holds fl.mu.
func (fl *File) catchUp() {
	fl.late = false
	fl.endOverdue()
}

// contact knows when the client has last heard from the cluster.
type contact struct {
	mu       sync.Mutex // taken before Table.mu
	heard    time.Duration
	marked   time.Duration // when it last made the files late
	streamed bool          // it has had an event stream, whose heartbeats show that
}

// noticeLapse makes the changes of all files late if the client has been stopped, suspended or cut off. The
// caller holds no lock.
func (w *Writer) noticeLapse() {
	c := &w.contact
	c.mu.Lock()
	defer c.mu.Unlock()
	now, streams := w.Session.Now(), w.Cache.StreamOpen.Load()
	if now-c.heard > lapse && (streams || now-c.marked > time.Second) { // each flush asks, so a lapse would be quadratic
		c.marked = now
		for _, fl := range w.Files.All() {
			fl.mu.Lock()
			fl.markLate()
			fl.mu.Unlock()
		}
	}
	if streams || !c.streamed {
		c.heard, c.streamed = now, streams
	}
}

// isLate reports whether the layer is late, which it also becomes by waiting long for the cluster. It may be
// called under the pipeline's lock.
func (s *sender) isLate() bool {
	now := s.w.Session.Now()
	s.fl.mu.Lock()
	defer s.fl.mu.Unlock()
	if now-s.heard > lapse {
		s.fl.markLate()
	}
	s.heard = max(s.heard, now)
	return s.fl.late
}

// winsOver reports whether the layer may replace what other clients have made of its file. Programs that lock
// ranges settle that among themselves, and write so close together that a trail cannot keep them apart.
func (s *sender) winsOver(n *object.Inode) bool {
	s.w.noticeLapse()
	return !s.isLate() || n.Names() > 0 && s.w.LocksRange(s.fl)
}

// conditionally makes a request of the layer with a function for its context. It repeats one that is overtaken,
// but wins.
func (s *sender) conditionally(request func(guard func(context.Context) context.Context) error) error {
	for refreshes := 0; ; refreshes++ {
		guard := s.withCondition
		if refreshes > maxRefreshes {
			guard = func(ctx context.Context) context.Context { return ctx }
		}
		err := request(guard)
		if s.isLate(); !object.IsKind(err, object.KindOvertaken) { // it notes how long that has taken
			return err
		}
		ctx, done := s.w.Ops.Background()
		n, readErr := s.w.Pipeline.GetAttr(ctx, s.fl.ID)
		if done(); readErr != nil {
			return readErr
		}
		if !s.winsOver(n) {
			s.fl.Update(n)
			return err
		}
		simhook.Reach(simhook.FlushOvertook)
		s.fl.mu.Lock()
		s.fl.flushingSeen = max(s.fl.flushingSeen, n.Change)
		s.fl.mu.Unlock()
	}
}

// withCondition returns the context of a request. One that is not late has the condition too, since the network
// may deliver it long after the mount has given it up.
func (s *sender) withCondition(ctx context.Context) context.Context {
	fl := s.fl
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.flushingSeen == 0 {
		return ctx
	}
	if s.guarded == nil {
		s.guarded = replacedBy(s.layer, fl.draft, fl.tail)
	}
	a := s.layer.Attr
	return api.WithFlush(ctx, fl.ID, api.Flush{Seen: fl.flushingSeen, Ranges: s.guarded, Permissions: a.Mode != nil || a.UID != nil || a.GID != nil})
}

// replacedBy returns ranges with all bytes that a layer and a draft, which may be nil, overwrite or cut off. If
// those reach past tail, so do the ranges. The result is not nil.
func replacedBy(l *dirty.Layer, d *dirty.Draft, tail int64) []api.Range {
	spans, cut, end := slices.Clone(l.Holes), l.CutAt(), max(l.Cut, l.Grow)
	for _, e := range l.Extents {
		if !e.Appended {
			spans = append(spans, dirty.Span{From: e.Off, To: e.End()})
		}
	}
	if d != nil {
		spans, cut, end = append(spans, d.Spans...), min(cut, d.Shape.CutAt()), max(end, d.Shape.End)
	}
	for _, s := range spans {
		end = max(end, s.To)
	}
	if end > tail {
		cut = min(cut, tail)
	}
	if cut < object.MaxFileSize {
		spans = append(spans, dirty.Span{From: cut, To: object.MaxFileSize})
	}
	slices.SortFunc(spans, func(a, b dirty.Span) int { return cmp.Compare(a.From, b.From) })
	var joined []dirty.Span
	for _, s := range spans {
		if n := len(joined); n > 0 && s.From <= joined[n-1].To {
			joined[n-1].To = max(joined[n-1].To, s.To)
		} else {
			joined = append(joined, s)
		}
	}
	ranges := []api.Range{}
	for some := range slices.Chunk(joined, 1+len(joined)/maxGuarded) {
		ranges = append(ranges, api.Range{Offset: some[0].From, Length: some[len(some)-1].To - some[0].From})
	}
	return ranges
}

// noteQueuedAppend records the offset of an append that is queued.
func (fl *File) noteQueuedAppend(offset int64) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.tail = min(fl.tail, offset)
}

// noteMoved follows an append that has not got its offset, because another client has changed the file's size.
func (s *sender) noteMoved(offset int64) {
	s.w.Events.DistrustPages(s.fl.ID)
	if s.w.noticeLapse(); s.isLate() {
		s.fl.mu.Lock()
		defer s.fl.mu.Unlock()
		s.fl.moved = min(s.fl.moved, offset)
	}
}

// checkMoved fails a positional change that reaches past the offset which a late append was given. That lasts
// until the file is emptied, or has no writer. The caller holds fl.mu.
func (fl *File) checkMoved(to int64) error {
	if min(to, object.MaxFileSize) > fl.moved {
		return errAppendMoved
	}
	return nil
}
