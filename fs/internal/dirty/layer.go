// Package dirty represents the unflushed changes to a file. It keeps them in the journal, and does no
// other I/O and no locking.
package dirty

import (
	"math"
	"slices"
	"sort"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// PieceSize aligns dirty data. No positional extent crosses a multiple of it, so each is one write
// request and at best one whole chunk. Appended extents have no final offset yet; they are
// unaligned and at most this long.
const PieceSize = 4 << 20

// Layer is a set of changes to a file that the cluster does not have yet. They apply in this order:
// holes, the cut, positional extents, the size, appended extents, attributes.
//
// Appended extents also come last in the file, and their offsets are unknown until they are sent.
// The caller must therefore flush them before any positional change at or past AppendOffset. A
// Layer is not safe for concurrent use. Create one with Store.NewLayer, and end it with Drop.
type Layer struct {
	Extents []Extent // sorted and disjoint
	Holes   []Span   // sorted, neither overlapping nor adjacent
	Bytes   int64    // total length of Extents
	Memory  int64    // memory used by Extents
	Cut     int64    // underlying bytes from this offset on are truncated; -1 for none
	Grow    int64    // size to which the file was extended, after the cut if there is one; 0 for none
	End     int64    // minimum size of the file
	Attr    api.SetAttr
	mtime   int64 // ns; the last write or truncation, or 0
	Ctime   int64 // ns; the last change of any kind; reported but never sent
	stored

	// Awaited is the number of its first change, while that is a write which waits for the cluster's verdict. The
	// file's lock guards it, also during a flush. It is not in the journal.
	Awaited uint64
}

func (l *Layer) Empty() bool { return !l.ChangesContent() && l.mtime == 0 && l.Attr.IsZero() }

// ChangesContent reports whether the layer changes bytes or the size.
func (l *Layer) ChangesContent() bool {
	return len(l.Extents)+len(l.Holes) > 0 || l.Cut >= 0 || l.End != 0
}

// Size returns the file's size, given the size beneath this layer.
func (l *Layer) Size(under int64) int64 {
	if l.Cut >= 0 {
		under = min(under, l.Cut)
	}
	return max(under, l.End)
}

// Write stores p at off. For an append, off is the end of the file. A positional write must not
// extend past AppendOffset.
func (l *Layer) Write(off int64, p []byte, appended bool, now int64) {
	streams := l.isSequential(off, len(p))
	l.End = max(l.End, off+int64(len(p)))
	l.Touch(now)
	if appended {
		l.append(off, p)
		return
	}
	if l.Cut < 0 && off+int64(len(p)) >= l.Grow {
		l.Grow = 0 // the write extends the file as far
	}
	for len(p) > 0 {
		n := min(int64(len(p)), PieceSize-off%PieceSize)
		l.put(off, p[:n], streams && off%PieceSize == 0)
		p, off = p[n:], off+n
	}
}

// isSequential reports whether a positional write continues a large sequential one, which is likely
// to fill the pieces that it starts.
func (l *Layer) isSequential(off int64, n int) bool { return off == l.End && off > 0 && n >= 32<<10 }

// Cost returns an upper bound on the memory added by a write of n <= PieceSize bytes.
func (l *Layer) Cost(off int64, n int, appended bool) int64 {
	if appended {
		return l.growthCost(len(l.Extents)-1, l.End, n)
	}
	var cost int64
	for streams, end := l.isSequential(off, n), off+int64(n); off < end; off = RoundUp(off+1, PieceSize) {
		part := int(min(end-off, PieceSize-off%PieceSize))
		if streams && off%PieceSize == 0 {
			part = PieceSize
		}
		cost += l.growthCost(sort.Search(len(l.Extents), func(i int) bool { return l.Extents[i].End() >= off }), off, part)
	}
	return cost
}

// growthCost is Cost for bytes that either become an extent, or enlarge the one at an index.
func (l *Layer) growthCost(i int, off int64, n int) int64 {
	cost := arena.Capacity(n)
	if i >= 0 && i < len(l.Extents) && l.Extents[i].Off <= off {
		e := l.Extents[i]
		cost = max(cost, min(arena.Capacity(int(off-e.Off)+n), PieceSize)-cap(e.Data))
	}
	return int64(cost) + extentBytes
}

func (l *Layer) Touch(now int64) {
	l.mtime, l.Ctime, l.changed = now, now, true
	l.Attr.Mtime = nil // this write supersedes an explicit mtime
}

// AppendOffset returns the provisional offset of the first appended extent, or math.MaxInt64 if
// there is none.
func (l *Layer) AppendOffset() int64 {
	from := int64(math.MaxInt64)
	for i := len(l.Extents) - 1; i >= 0 && l.Extents[i].Appended; i-- {
		from = l.Extents[i].Off
	}
	return from
}

// append stores one appended write. It never splits it: each extent is one append request, and
// another client's append could land between two.
func (l *Layer) append(off int64, p []byte) {
	if n := len(l.Extents); n > 0 {
		e := &l.Extents[n-1]
		if e.Appended && e.End() == off && len(e.Data)+len(p) <= PieceSize {
			if e.noteBreak(len(p)) {
				l.store.saveBreaks(*e)
			}
			l.extend(e, p)
			return
		}
	}
	l.add(l.newExtent(off, p, len(p), true))
}

// newExtent copies p into a buffer for so many bytes. The caller must add the result to the layer.
func (l *Layer) newExtent(off int64, p []byte, capacity int, appended bool) Extent {
	e := Extent{Off: off, Appended: appended, piece: l.store.newPiece(p, capacity)}
	e.Data = e.buffer.Bytes()
	l.save(e)
	return e
}

// part copies the bytes [from, to) of an extent, since a buffer is freed only as a whole.
func (l *Layer) part(e Extent, from, to int64) Extent {
	return l.newExtent(from, e.Data[from-e.Off:to-e.Off], int(to-from), e.Appended)
}

// Skip removes the first n bytes of the extent at an index, which has more.
func (l *Layer) Skip(i, n int) {
	e := l.Extents[i]
	rest := l.part(e, e.Off+int64(n), e.End())
	for _, at := range e.breaks {
		if at > n {
			rest.breaks = append(rest.breaks, at-n)
		}
	}
	l.store.saveBreaks(rest)
	l.store.drop(e)
	l.count(e, -1)
	l.count(rest, 1)
	l.Extents[i] = rest
}

// add adds an extent after all others.
func (l *Layer) add(e Extent) {
	l.Extents = append(l.Extents, e)
	l.count(e, 1)
}

// count adds an extent to the totals, or subtracts it if sign is -1.
func (l *Layer) count(e Extent, sign int64) {
	l.Bytes += sign * int64(len(e.Data))
	l.Memory += sign * e.memory()
}

// extend appends to an extent. Its buffer doubles, so that filling a piece copies it once or twice
// rather than on every write.
func (l *Layer) extend(e *Extent, more []byte) {
	l.count(*e, -1)
	if need := len(e.Data) + len(more); need > cap(e.Data) {
		l.store.move(*e, need)
	}
	e.buffer.Append(more)
	e.Data = e.buffer.Bytes()
	l.save(*e)
	l.count(*e, 1)
}

// put stores data that lies within one piece. begins says that it starts a piece that is likely to
// be filled.
func (l *Layer) put(off int64, p []byte, begins bool) {
	to := off + int64(len(p))
	i := sort.Search(len(l.Extents), func(i int) bool { return l.Extents[i].End() >= off })
	if i < len(l.Extents) {
		e := &l.Extents[i]
		free := i+1 == len(l.Extents) || l.Extents[i+1].Off >= to
		if e.Off <= off && e.Off/PieceSize == off/PieceSize && !e.Appended && free {
			over := min(len(p), int(e.End()-off))
			l.store.overwrite(*e, int(off-e.Off), p[:over])
			l.extend(e, p[over:])
			return
		}
	}
	l.remove(off, to)
	i = sort.Search(len(l.Extents), func(i int) bool { return l.Extents[i].Off >= off })
	capacity := len(p)
	if begins {
		capacity = PieceSize
	}
	e := l.newExtent(off, p, capacity, false)
	l.Extents = slices.Insert(l.Extents, i, e)
	l.count(e, 1)
}

// remove discards the dirty bytes in [from, to).
func (l *Layer) remove(from, to int64) {
	i := sort.Search(len(l.Extents), func(i int) bool { return l.Extents[i].End() > from })
	var keep []Extent
	j := i
	for ; j < len(l.Extents) && l.Extents[j].Off < to; j++ {
		e := l.Extents[j]
		l.count(e, -1)
		if l.store.drop(e); e.Off < from {
			keep = append(keep, l.part(e, e.Off, from))
		}
		if e.End() > to {
			keep = append(keep, l.part(e, to, e.End()))
		}
	}
	if i == j {
		return
	}
	for _, e := range keep {
		l.count(e, 1)
	}
	rest := append(keep, l.Extents[j:]...)
	l.Extents = append(l.Extents[:i:i], rest...)
}

// Truncate sets the size. If there are appended extents the size must be 0, which discards them.
func (l *Layer) Truncate(size, now int64) {
	l.remove(size, object.MaxFileSize+1)
	if l.Cut < 0 || size < l.Cut {
		l.Cut = size
	}
	l.Grow = 0
	if size > l.Cut {
		l.Grow = size
	}
	l.End = size
	l.Touch(now)
}

// SetAttr records attributes other than the size.
func (l *Layer) SetAttr(a api.SetAttr, now int64) {
	mergeAttr(&l.Attr, a)
	l.Ctime, l.changed = now, true
}

func mergeAttr(into *api.SetAttr, a api.SetAttr) {
	if a.Mode != nil {
		into.Mode = a.Mode
	}
	if a.UID != nil {
		into.UID = a.UID
	}
	if a.GID != nil {
		into.GID = a.GID
	}
	if a.Atime != nil {
		into.Atime = a.Atime
	}
	if a.Mtime != nil {
		into.Mtime = a.Mtime
	}
}

// PendingAttr returns the attributes to send: the explicit ones and the time of the last write.
func (l *Layer) PendingAttr() api.SetAttr {
	a := l.Attr
	if a.Mtime == nil && l.mtime != 0 {
		t := l.mtime
		a.Mtime = &t
	}
	return a
}

// Apply updates n to include this layer's changes.
func (l *Layer) Apply(n *object.Inode) {
	a := l.PendingAttr()
	n.Size = l.Size(n.Size)
	if a.Mode != nil {
		n.Mode = *a.Mode
	}
	if a.UID != nil {
		n.UID = *a.UID
	}
	if a.GID != nil {
		n.GID = *a.GID
	}
	if a.Atime != nil {
		n.Atime = *a.Atime
	}
	if a.Mtime != nil {
		n.Mtime = *a.Mtime
	}
	n.Ctime = max(n.Ctime, l.Ctime)
	// An upper bound: only the cluster knows the holes.
	n.Blocks = min(min(n.Blocks, l.CutAt())+l.Bytes, n.Size)
}

// Fill copies this layer's bytes for the wanted spans into buf, which starts at file offset off. It
// returns the spans that must come from beneath.
func (l *Layer) Fill(off int64, buf []byte, want []Span) []Span {
	var missing []Span
	for _, w := range want {
		at := w.From
		i := sort.Search(len(l.Extents), func(i int) bool { return l.Extents[i].End() > at })
		for ; i < len(l.Extents) && l.Extents[i].Off < w.To && at < w.To; i++ {
			e := l.Extents[i]
			if e.Off > at {
				missing = l.splitAtCut(off, buf, Span{at, e.Off}, missing)
				at = e.Off
			}
			n := copy(buf[at-off:w.To-off], e.Data[at-e.Off:])
			at += int64(n)
		}
		if at < w.To {
			missing = l.splitAtCut(off, buf, Span{at, w.To}, missing)
		}
	}
	return missing
}

// splitAtCut handles a span that no extent covers: it zeroes holes and the part past the cut, and
// adds the rest to missing.
func (l *Layer) splitAtCut(off int64, buf []byte, s Span, missing []Span) []Span {
	to := s.To
	if l.Cut >= 0 {
		to = min(to, max(s.From, l.Cut))
	}
	clear(buf[to-off : s.To-off])
	return l.splitAtHoles(off, buf, Span{s.From, to}, missing)
}

// Merge applies the newer layer top to l, and drops that and the extents that were sent. The caller
// must first clear a cut that the cluster has made: repeating it would destroy what other clients
// wrote since. top must have no holes.
func (l *Layer) Merge(top *Layer) {
	defer top.Drop()
	l.End, l.progress, l.changed, l.holesChanged = max(0, l.Cut, l.Grow), journal.Progress{}, true, true
	l.Extents = slices.DeleteFunc(l.Extents, func(e Extent) bool {
		if e.Sent {
			l.count(e, -1)
			l.store.drop(e)
		} else {
			l.End = max(l.End, e.End())
		}
		return e.Sent
	})
	if top.Cut >= 0 {
		l.Truncate(top.Cut, top.mtime)
	}
	if top.Grow > 0 {
		l.Grow = top.Grow
	}
	for _, e := range top.Extents {
		from := 0
		for _, to := range append(slices.Clip(e.breaks), len(e.Data)) {
			l.Write(e.Off+int64(from), e.Data[from:to], e.Appended, top.mtime)
			from = to
		}
	}
	l.End = max(l.End, top.End)
	if top.mtime != 0 {
		l.Touch(top.mtime)
	}
	mergeAttr(&l.Attr, top.Attr)
	l.Ctime = max(l.Ctime, top.Ctime)
}

// Take moves the holes, cut and extents into a new layer. It takes all extents, or only whole
// pieces if all is false and those hold most of the bytes. There must be no appended extents.
// Attributes stay for the final flush; the mode is also copied, because it may clear setuid.
func (l *Layer) Take(all bool) *Layer {
	whole := int64(0)
	for _, e := range l.Extents {
		whole += int64(len(e.Data)) / PieceSize * PieceSize
	}
	taken := l.store.NewLayer()
	taken.Holes, taken.Cut, taken.Grow, taken.End, taken.Attr.Mode = l.Holes, l.Cut, l.Grow, max(l.Cut, l.Grow), l.Attr.Mode
	var rest []Extent
	for _, e := range l.Extents {
		if all || 2*whole < l.Bytes || len(e.Data) == PieceSize {
			taken.add(e)
			taken.save(e)
			taken.End = max(taken.End, e.End())
		} else {
			rest = append(rest, e)
		}
	}
	l.Extents, l.Bytes, l.Memory, l.Cut, l.Grow = rest, l.Bytes-taken.Bytes, l.Memory-taken.Memory, -1, 0
	l.Holes, l.changed, l.holesChanged, taken.changed, taken.holesChanged = nil, true, true, true, true
	return taken
}

// HasAppends reports whether there are appended extents.
func (l *Layer) HasAppends() bool { return len(l.Extents) > 0 && l.Extents[len(l.Extents)-1].Appended }

// OffsetsKnown reports whether all extents have their final offsets. An appended extent has one
// only if it replaces the end of the file.
func (l *Layer) OffsetsKnown() bool { return !l.HasAppends() || l.TruncatesByWrite() }

// CutAt returns the cut, or math.MaxInt64 if there is none.
func (l *Layer) CutAt() int64 {
	if l.Cut < 0 {
		return math.MaxInt64
	}
	return l.Cut
}

// TruncatesByWrite reports whether the layer is one write that can also make its cut.
func (l *Layer) TruncatesByWrite() bool {
	return len(l.Extents) == 1 && l.Extents[0].Off <= l.Cut && l.Extents[0].End() == l.End
}

// SingleRequest reports whether one request can make all of the layer's changes but its holes.
func (l *Layer) SingleRequest() bool {
	if len(l.Extents) == 0 {
		return l.Cut < 0 || l.End == l.Cut
	}
	return l.TruncatesByWrite() || len(l.Extents) == 1 && l.Cut < 0 && l.Grow == 0
}
