package content

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Several extents or holes travel in one request. See "Scattered writes" in fs/DESIGN.md.

const (
	// largeExtent is the size from which an extent of a draft is worth its own request and chunk.
	largeExtent = 512 << 10
	// maxBatchSpans bounds the extents of a batch plus the draft's spans between them, which leaves
	// room in the node's log entry for spans of several extents.
	maxBatchSpans = 3 * api.MaxRanges / 2
)

// declinesRanges reports whether err leaves it open to send the ranges in another way.
func declinesRanges(err error) bool {
	switch object.KindOf(err) {
	case object.KindTooLarge, object.KindPrecondition, object.KindConflict:
		return true
	}
	return cluster.IsNoSpace(err) // single writes are credited with what they overwrite
}

// writeRanges sends extents in one request. previous is the version that they replace.
func (w *Writer) writeRanges(ctx context.Context, ino object.InodeID, extents []dirty.Extent, a api.SetAttr) (n *object.Inode, previous uint64, err error) {
	size := 0
	for _, e := range extents {
		size += len(e.Data)
	}
	ranges, data := make([]api.Range, 0, len(extents)), make([]byte, 0, size)
	for _, e := range extents {
		ranges, data = append(ranges, api.Range{Offset: e.Off, Length: int64(len(e.Data))}), append(data, e.Data...)
	}
	n, err = w.Pipeline.Do(ctx, pipeline.Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (n *object.Inode, err error) {
		n, previous, err = b.(cluster.RangeWriter).WriteRanges(ctx, ino, ranges, data, a)
		return n, err
	})
	return n, previous, err
}

// fitsOneBatch reports whether the layer is several writes that one request can make visible.
func (s *sender) fitsOneBatch() bool {
	l := s.layer
	return len(l.Extents) > 1 && len(l.Extents) <= api.MaxRanges && !s.split && !s.job.spill && !l.HasAppends() &&
		l.Cut < 0 && l.Grow == 0 && s.fl.currentDraft() == nil && s.w.Pipeline.WritesRanges()
}

// writeBatch sends the whole layer to the file in one request.
func (s *sender) writeBatch() error {
	return s.withSlot(func() error {
		_, err := s.sendRecorded(effect{completes: true}, func(ctx context.Context) error {
			n, previous, err := s.w.writeRanges(s.fl.stagingContext(ctx), s.fl.ID, s.layer.Extents, s.layer.PendingAttr())
			if err == nil {
				s.applyResult(n, previous)
			}
			return err
		})
		return err
	})
}

// batches groups the layer's extents into requests to the draft d.
func (s *sender) batches(d *dirty.Draft) [][]dirty.Extent {
	limit := dirty.BatchLimit{Extents: 1}
	if s.w.Pipeline.WritesRanges() {
		limit = dirty.BatchLimit{Extents: api.MaxRanges, Spans: maxBatchSpans, Bytes: int(s.w.bodyLimit.Load()), Large: largeExtent}
	}
	return d.Batches(s.layer.Extents, limit)
}

// batchToDraft writes extents to a draft in one request.
func (s *sender) batchToDraft(draft object.InodeID, extents []dirty.Extent) error {
	return s.changeDraft(func(ctx context.Context) (*object.Inode, error) {
		n, _, err := s.w.writeRanges(ctx, draft, extents, api.SetAttr{})
		return n, err
	})
}

// sendBatch sends items together. If the cluster declines that, it sends them in halves or one by
// one.
func sendBatch[T any](w *Writer, items []T, together func([]T) error, single func(T) error) error {
	if len(items) > 1 && w.Pipeline.WritesRanges() {
		err := together(items)
		if half := len(items) / 2; object.IsKind(err, object.KindTooLarge) {
			if err := sendBatch(w, items[:half], together, single); err != nil {
				return err
			}
			return sendBatch(w, items[half:], together, single)
		}
		if !declinesRanges(err) {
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
	upTo := func(last dirty.Span, send func(context.Context) error) error {
		_, err := s.sendRecorded(effect{punches: last == s.layer.Holes[len(s.layer.Holes)-1]}, send)
		return err
	}
	together := func(holes []dirty.Span) error {
		ranges := make([]api.Range, len(holes))
		for i, h := range holes {
			ranges[i] = api.Range{Offset: h.From, Length: h.To - h.From}
		}
		return upTo(holes[len(holes)-1], func(ctx context.Context) error {
			var previous uint64
			n, err := s.w.Pipeline.Do(ctx, pipeline.Op{Inode: s.fl.ID}, func(ctx context.Context, b cluster.Backend) (n *object.Inode, err error) {
				n, previous, err = b.(cluster.RangeWriter).PunchRanges(ctx, s.fl.ID, ranges)
				return n, err
			})
			if err == nil {
				s.applyResult(n, previous)
			}
			return err
		})
	}
	single := func(h dirty.Span) error {
		return upTo(h, func(ctx context.Context) error {
			n, err := s.w.punch(ctx, s.fl.ID, h.From, h.To-h.From, false)
			if err == nil {
				s.applyResult(n, 0)
			}
			return err
		})
	}
	for holes := range slices.Chunk(s.layer.Holes, api.MaxRanges) {
		if err := sendBatch(s.w, holes, together, single); err != nil {
			return err
		}
	}
	s.punched = true
	return nil
}
