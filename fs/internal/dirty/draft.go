package dirty

import (
	"cmp"
	"slices"
	"sort"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Draft describes changes that are staged at the cluster but not visible yet: a layer whose bytes
// are remote. It is immutable.
type Draft struct {
	ID    object.InodeID
	Shape Layer  // Cut, End and Bytes only
	Spans []Span // sorted, neither overlapping nor adjacent
}

// With returns the draft after l, and then the spans in more, were written to it.
func (d *Draft) With(l *Layer, more ...Span) *Draft {
	next := &Draft{ID: d.ID, Shape: Layer{Cut: d.Shape.Cut, End: l.Size(d.Shape.End)}}
	if l.CutAt() < d.Shape.CutAt() {
		next.Shape.Cut = l.Cut
	}
	for _, s := range d.Spans {
		more = append(more, Span{s.From, min(s.To, l.CutAt())})
	}
	for _, e := range l.Extents {
		more = append(more, Span{e.Off, e.End()})
	}
	slices.SortFunc(more, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range more {
		switch n := len(next.Spans); {
		case s.From >= s.To:
		case n > 0 && s.From <= next.Spans[n-1].To:
			next.Spans[n-1].To = max(next.Spans[n-1].To, s.To)
		default:
			next.Spans = append(next.Spans, s)
		}
	}
	for _, s := range next.Spans {
		next.Shape.Bytes += s.To - s.From
		next.Shape.End = max(next.Shape.End, s.To)
	}
	return next
}

// Split divides the wanted spans into those in the draft and those beneath it. It zeroes truncated
// ranges in buf, which starts at file offset off.
func (d *Draft) Split(off int64, buf []byte, want []Span) (has, missing []Span) {
	for _, w := range want {
		i := sort.Search(len(d.Spans), func(i int) bool { return d.Spans[i].To > w.From })
		for ; i < len(d.Spans) && d.Spans[i].From < w.To; i++ {
			s := Span{max(w.From, d.Spans[i].From), min(w.To, d.Spans[i].To)}
			has, missing = append(has, s), d.Shape.splitAtCut(off, buf, Span{w.From, s.From}, missing)
			w.From = s.To
		}
		missing = d.Shape.splitAtCut(off, buf, w, missing)
	}
	return has, missing
}

// BatchLimit bounds a batch of several extents.
type BatchLimit struct {
	Extents int
	Spans   int // the extents plus the draft's spans between them
	Bytes   int
	Large   int // an extent of this size is a batch by itself
}

// Batches splits sorted extents into consecutive batches, to be written to the draft.
func (d *Draft) Batches(extents []Extent, limit BatchLimit) (batches [][]Extent) {
	spansBefore := func(off int64) int {
		return sort.Search(len(d.Spans), func(i int) bool { return d.Spans[i].From >= off })
	}
	for len(extents) > 0 {
		n, bytes, skipped := 1, len(extents[0].Data), spansBefore(extents[0].Off)
		for ; n < min(len(extents), limit.Extents) && len(extents[0].Data) < limit.Large; n++ {
			e := extents[n]
			if bytes += len(e.Data); len(e.Data) >= limit.Large || bytes > limit.Bytes || n+1+spansBefore(e.Off)-skipped > limit.Spans {
				break
			}
		}
		batches, extents = append(batches, extents[:n]), extents[n:]
	}
	return batches
}
