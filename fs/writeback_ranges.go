package fs

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Several extents or holes travel in one request. See "Scattered writes" in DESIGN.md.

// rangeBackend is the optional part of a Backend that changes several ranges in one request.
type rangeBackend interface {
	WriteRanges(ctx context.Context, ino object.InodeID, ranges []api.Range, data []byte, a api.SetAttr) (*object.Inode, uint64, error)
	PunchRanges(ctx context.Context, ino object.InodeID, ranges []api.Range) (*object.Inode, uint64, error)
}

var _ rangeBackend = clientBackend{}

const (
	// rangesRetry is how long the mount sends single ranges after a node lacked the route.
	rangesRetry = time.Minute
	// largeExtent is the size from which an extent of a draft is worth its own request and chunk.
	largeExtent = 512 << 10
	// maxBatchSpans bounds the extents of a batch plus the draft's spans between them, which leaves
	// room in the node's log entry for spans of several extents.
	maxBatchSpans = 3 * api.MaxRanges / 2
)

// rangeRoute tracks whether the cluster takes several ranges in one request.
type rangeRoute struct {
	backend   rangeBackend // nil if the Backend lacks the methods
	missingAt atomic.Pointer[time.Time]
}

func (r *rangeRoute) available() bool {
	at := r.missingAt.Load()
	return r.backend != nil && (at == nil || time.Since(*at) > rangesRetry)
}

// declined reports whether err leaves it open to send the ranges in another way.
func (r *rangeRoute) declined(err error) bool {
	switch object.KindOf(err) {
	case object.KindNotSupported, object.KindNotFound:
		now := time.Now()
		r.missingAt.Store(&now)
		return true
	case object.KindTooLarge, object.KindPrecondition, object.KindConflict, object.KindVersion:
		return true
	}
	return isNoSpace(err) // single writes are credited with what they overwrite
}

// pack returns the ranges of extents, and their data back to back.
func pack(extents []dirty.Extent) (ranges []api.Range, data []byte) {
	size := 0
	for _, e := range extents {
		size += len(e.Data)
	}
	data = make([]byte, 0, size)
	for _, e := range extents {
		ranges, data = append(ranges, api.Range{Offset: e.Off, Length: int64(len(e.Data))}), append(data, e.Data...)
	}
	return ranges, data
}

// fitsOneBatch reports whether the layer is several writes that one request can make visible.
func (s *sender) fitsOneBatch() bool {
	l := s.layer
	return len(l.Extents) > 1 && len(l.Extents) <= api.MaxRanges && !s.split && !s.job.spill && !l.HasAppends() &&
		l.Cut < 0 && l.Grow == 0 && s.fl.currentDraft() == nil && s.writeback.ranges.available()
}

// writeBatch sends the whole layer to the file in one request.
func (s *sender) writeBatch() error {
	return s.withSlot(func() error {
		return s.request(func(ctx context.Context) error {
			ranges, data := pack(s.layer.Extents)
			n, previous, err := s.writeback.ranges.backend.WriteRanges(s.fl.stagingContext(ctx), s.fl.ino, ranges, data, s.layer.PendingAttr())
			if err == nil {
				s.applyResult(n, previous)
			}
			return err
		})
	})
}

// batches groups the layer's extents into requests to the draft d.
func (s *sender) batches(d *dirty.Draft) [][]dirty.Extent {
	limit := dirty.BatchLimit{Extents: 1}
	if s.writeback.ranges.available() {
		limit = dirty.BatchLimit{Extents: api.MaxRanges, Spans: maxBatchSpans, Bytes: int(s.writeback.bodyLimit.Load()), Large: largeExtent}
	}
	return d.Batches(s.layer.Extents, limit)
}

// batchToDraft writes extents to a draft in one request.
func (s *sender) batchToDraft(draft object.InodeID, extents []dirty.Extent) error {
	return s.changeDraft(func(ctx context.Context) (*object.Inode, error) {
		ranges, data := pack(extents)
		n, _, err := s.writeback.ranges.backend.WriteRanges(ctx, draft, ranges, data, api.SetAttr{})
		return n, err
	})
}

// sendBatch sends items together. If the cluster declines that, it sends them in halves or one by
// one.
func sendBatch[T any](route *rangeRoute, items []T, together func([]T) error, single func(T) error) error {
	if len(items) > 1 && route.available() {
		err := together(items)
		if half := len(items) / 2; object.IsKind(err, object.KindTooLarge) {
			if err := sendBatch(route, items[:half], together, single); err != nil {
				return err
			}
			return sendBatch(route, items[half:], together, single)
		}
		if !route.declined(err) {
			return err
		}
	}
	for _, item := range items {
		if err := single(item); err != nil {
			return err
		}
	}
	return nil
}

// punchHoles sends the layer's holes to the file. After an error all of them are sent again.
func (s *sender) punchHoles() error {
	together := func(holes []dirty.Span) error {
		ranges := make([]api.Range, len(holes))
		for i, h := range holes {
			ranges[i] = api.Range{Offset: h.From, Length: h.To - h.From}
		}
		return s.request(func(ctx context.Context) error {
			n, previous, err := s.writeback.ranges.backend.PunchRanges(ctx, s.fl.ino, ranges)
			if err == nil {
				s.applyResult(n, previous)
			}
			return err
		})
	}
	single := func(h dirty.Span) error {
		return s.request(func(ctx context.Context) error {
			n, err := s.backend.Punch(ctx, s.fl.ino, h.From, h.To-h.From, false)
			if err == nil {
				s.applyResult(n, 0)
			}
			return err
		})
	}
	for holes := range slices.Chunk(s.layer.Holes, api.MaxRanges) {
		if err := sendBatch(&s.writeback.ranges, holes, together, single); err != nil {
			return err
		}
	}
	s.punched = true
	return nil
}

// punchLocally buffers a hole within the file's stored size, and reports whether it did. A draft
// cannot hold a hole, so nothing may be on its way to one. Holes are sent first, so none may
// follow a write, which could be the data's new copy, or a change of mode, which may clear setuid.
// Nor may a hole wait while the disks are low.
func (wb *writeback) punchLocally(fl *file, off, length int64) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	l := fl.dirty
	if length == 0 || off+length > fl.base.Size || !wb.ranges.available() || fl.flushing != nil || fl.draft != nil ||
		l.Cut >= 0 || len(l.Extents) > 0 || l.Attr.Mode != nil || fl.reserveIn != 0 && !fl.granted || len(l.Holes) >= maxDraftSpans {
		return false
	}
	return wb.changeLocked(fl, func(l *dirty.Layer, now int64) { l.Punch(dirty.Span{From: off, To: off + length}, now) }) != nil
}

// sizeBeneath returns how long the file is beneath its dirty layer, and whether an unpublished cut
// decides that. It is not ok while there are appends, whose offsets are unknown. The caller holds
// fl.mu.
func (fl *file) sizeBeneath() (size int64, cut, ok bool) {
	size = fl.base.Size
	if fl.draft != nil {
		size = fl.draft.Shape.Size(size)
	}
	if fl.flushing != nil {
		size = fl.flushing.Size(size)
	}
	_, at := fl.unpublished()
	return min(size, fl.dirty.CutAt()), at < math.MaxInt64, fl.mayChange(math.MaxInt64, false)
}

// allocateLocally buffers a fallocate that zeroes no stored byte, and reports whether it did. Programs
// do this to preallocate, to skip holes, and for each new cluster of a disk image.
func (wb *writeback) allocateLocally(by caller, fl *file, off, length int64, grow bool) bool {
	applies := func() (ok, cut bool) {
		size, cut, ok := fl.sizeBeneath()
		return ok && (off >= size || cut && length == 0), cut
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	ok, cut := applies()
	if base := fl.base; ok && !cut { // another client may have written there before this one took a lock
		fl.mu.Unlock()
		ctx, done := wb.begin(by)
		current := wb.reader.isCurrent(ctx, fl, base)
		done()
		fl.mu.Lock()
		ok, _ = applies()
		ok = ok && current
	}
	if size := fl.view().Size; !ok || !(grow && off+length > size || length > 0 && off < size) {
		return ok
	}
	return wb.changeLocked(fl, func(l *dirty.Layer, now int64) { l.Allocate(dirty.Span{From: off, To: off + length}, grow, now) }) != nil
}
