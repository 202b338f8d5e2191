package fs

import (
	"math"
	"slices"
	"sort"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// pieceSize is the alignment at which dirty bytes are cut: no dirty extent
// crosses a multiple of it, so each is one write request and, at best, one
// whole chunk. Appended bytes have no place yet: their extents are not aligned,
// only about that long.
const pieceSize = 4 << 20

// extent is a run of written bytes.
type extent struct {
	off  int64
	data []byte
	tail bool // was appended: goes to the end of the file, wherever that is then; off is a guess
	sent bool // the cluster has it

	breaks []int // of an appended one: ascending indexes of data at which a write(2) began
}

// extentBytes is about what an extent takes beside its data, in a slice that doubles.
const extentBytes = 96

// memory is how many bytes it takes.
func (e extent) memory() int64 { return int64(cap(e.data)) + extentBytes }

func (e extent) end() int64 { return e.off + int64(len(e.data)) }

// span is the bytes [from, to).
type span struct{ from, to int64 }

func (s span) empty() bool { return s.from >= s.to }

// within is the part of s that o has, too.
func (s span) within(o span) span { return span{max(s.from, o.from), min(s.to, o.to)} }

// hull is the least span that has both.
func (s span) hull(o span) span {
	switch {
	case s.empty():
		return o
	case o.empty():
		return s
	}
	return span{min(s.from, o.from), max(s.to, o.to)}
}

// layer is a set of changes to a file that the cluster does not have yet: cut
// first, then the plain extents, then the size, then the appended extents, then
// the attributes. Appended extents come last in the file too: a plain change
// that touches them or comes behind them waits until they are sent (admit),
// for only then it is known where they are. It knows nothing of locks; the
// zero layer is not valid, use newLayer.
type layer struct {
	extents []extent // in order, disjoint
	bytes   int64    // sum of their lengths
	memory  int64    // and of what they take
	pieces  *buffers // where room for a whole piece comes from; nil: it grows as others do
	cut     int64    // bytes from here on that lie below this layer are gone; -1: none
	grow    int64    // after the cut, a truncate made the file this long; 0: none did
	end     int64    // the file reaches at least this far
	attr    api.SetAttr
	mtime   int64 // ns, of the last write or truncation; 0: none
	ctime   int64 // ns, of the last change of anything; shown, never sent
}

func newLayer() *layer { return &layer{cut: -1} }

func (l *layer) empty() bool {
	return len(l.extents) == 0 && l.cut < 0 && l.end == 0 && l.mtime == 0 && l.attr.IsZero()
}

// size is the file's size over one of size under.
func (l *layer) size(under int64) int64 {
	if l.cut >= 0 {
		under = min(under, l.cut)
	}
	return max(under, l.end)
}

// write puts p at off. tail says that p was appended at the end of the file,
// which off is; a plain write must not reach behind tailFrom.
func (l *layer) write(off int64, p []byte, tail bool, now int64) {
	streams := l.streams(off, len(p))
	l.end = max(l.end, off+int64(len(p)))
	l.touch(now)
	if tail {
		l.append(off, p)
		return
	}
	for len(p) > 0 {
		n := min(int64(len(p)), pieceSize-off%pieceSize)
		l.put(off, p[:n], streams && off%pieceSize == 0)
		p, off = p[n:], off+n
	}
}

// streams reports whether a plain write is of somebody who writes a large file in a row, and will fill the pieces that he begins.
func (l *layer) streams(off int64, n int) bool { return off == l.end && off > 0 && n >= 32<<10 }

// cost is how much more memory the layer takes at most after a write of n bytes, up to pieceSize.
func (l *layer) cost(off int64, n int, tail bool) int64 {
	cost := int64(n) + 3*extentBytes // one is split, and it lies in two pieces
	i := len(l.extents) - 1
	if tail {
		off = l.end
	} else {
		i = sort.Search(len(l.extents), func(i int) bool { return l.extents[i].end() >= off })
		if l.streams(off, n) && roundUp(off, pieceSize) < off+int64(n) {
			cost += pieceSize
		}
	}
	if i >= 0 && i < len(l.extents) {
		if e := l.extents[i]; e.off <= off && off+int64(n) > e.off+int64(cap(e.data)) {
			cost += int64(min(cap(e.data), pieceSize-cap(e.data))) // it doubles
		}
	}
	return cost
}

func (l *layer) touch(now int64) {
	l.mtime, l.ctime = now, now
	l.attr.Mtime = nil // an explicit time before this write no longer counts
}

// tailFrom is where the appended extents begin, as far as is known here;
// math.MaxInt64 when there are none.
func (l *layer) tailFrom() int64 {
	from := int64(math.MaxInt64)
	for i := len(l.extents) - 1; i >= 0 && l.extents[i].tail; i-- {
		from = l.extents[i].off
	}
	return from
}

// append stores what one write appended. It is never cut: an extent is one
// append to the cluster, and another's must not come between.
func (l *layer) append(off int64, p []byte) {
	if n := len(l.extents); n > 0 {
		e := &l.extents[n-1]
		if e.tail && e.end() == off && len(e.data)+len(p) <= pieceSize {
			e.noteBreak(len(p))
			l.extend(e, p)
			return
		}
	}
	l.add(extent{off: off, data: exact(p), tail: true})
}

// add puts an extent behind the others.
func (l *layer) add(e extent) {
	l.extents = append(l.extents, e)
	l.count(e, 1)
}

// count adds an extent to the sums, or with -1 takes it from them.
func (l *layer) count(e extent, sign int64) {
	l.bytes += sign * int64(len(e.data))
	l.memory += sign * e.memory()
}

// extend is append, but doubles the room also where that is large: whoever writes a piece
// in a row has it copied once or twice, not with each write.
func (l *layer) extend(e *extent, more []byte) {
	l.count(*e, -1)
	if need := len(e.data) + len(more); need > cap(e.data) {
		e.data = append(make([]byte, 0, min(max(need, 2*cap(e.data)), pieceSize)), e.data...)
	}
	e.data = append(e.data, more...)
	l.count(*e, 1)
}

// put stores one part that lies within a piece. begins: it is the first of a piece that will be filled.
func (l *layer) put(off int64, p []byte, begins bool) {
	to := off + int64(len(p))
	i := sort.Search(len(l.extents), func(i int) bool { return l.extents[i].end() >= off })
	if i < len(l.extents) {
		e := &l.extents[i]
		free := i+1 == len(l.extents) || l.extents[i+1].off >= to
		if e.off <= off && e.off/pieceSize == off/pieceSize && !e.tail && free {
			l.extend(e, p[copy(e.data[off-e.off:], p):])
			return
		}
	}
	l.remove(off, to)
	i = sort.Search(len(l.extents), func(i int) bool { return l.extents[i].off >= off })
	e := extent{off: off}
	if begins && l.pieces != nil {
		e.data = append(l.pieces.take(pieceSize)[:0], p...)
	} else {
		e.data = exact(p)
	}
	l.extents = slices.Insert(l.extents, i, e)
	l.count(e, 1)
}

// remove forgets the dirty bytes of [from, to).
func (l *layer) remove(from, to int64) {
	i := sort.Search(len(l.extents), func(i int) bool { return l.extents[i].end() > from })
	var keep []extent
	j := i
	for ; j < len(l.extents) && l.extents[j].off < to; j++ {
		e := l.extents[j]
		l.count(e, -1)
		if e.off < from {
			keep = append(keep, e.part(e.off, from))
		}
		if e.end() > to {
			keep = append(keep, e.part(to, e.end()))
		}
	}
	if i == j {
		return
	}
	for _, e := range keep {
		l.count(e, 1)
	}
	rest := append(keep, l.extents[j:]...)
	l.extents = append(l.extents[:i:i], rest...)
}

// part is a copy of the extent's bytes [from, to): a piece of its buffer would keep all of that alive.
func (e extent) part(from, to int64) extent {
	return extent{off: from, data: exact(e.data[from-e.off : to-e.off]), tail: e.tail}
}

// exact is a copy without spare capacity.
func exact(p []byte) []byte { return slices.Clip(slices.Clone(p)) }

// truncate sets the size. With appended extents there, it must be 0: they are
// gone then, wherever they would have been.
func (l *layer) truncate(size, now int64) {
	l.remove(size, object.MaxFileSize+1)
	if l.cut < 0 || size < l.cut {
		l.cut = size
	}
	l.grow = 0
	if size > l.cut {
		l.grow = size
	}
	l.end = size
	l.touch(now)
}

// setAttr notes attributes other than the size.
func (l *layer) setAttr(a api.SetAttr, now int64) {
	merge(&l.attr, a)
	l.ctime = now
}

func merge(into *api.SetAttr, a api.SetAttr) {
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

// pending is the attributes to send: the explicit ones, and the time of the
// last write.
func (l *layer) pending() api.SetAttr {
	a := l.attr
	if a.Mtime == nil && l.mtime != 0 {
		t := l.mtime
		a.Mtime = &t
	}
	return a
}

// view changes n to what the file looks like over this layer.
func (l *layer) view(n *object.Inode) {
	a := l.pending()
	n.Size = l.size(n.Size)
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
	n.Ctime = max(n.Ctime, l.ctime)
	n.Blocks = min(min(n.Blocks, l.cutAt())+l.bytes, n.Size) // at most: only the cluster knows where the holes are
}

// fill copies what this layer knows of the wanted spans into buf, whose first
// byte is offset off of the file, and returns the spans it knows nothing of.
func (l *layer) fill(off int64, buf []byte, want []span) []span {
	var missing []span
	for _, w := range want {
		at := w.from
		i := sort.Search(len(l.extents), func(i int) bool { return l.extents[i].end() > at })
		for ; i < len(l.extents) && l.extents[i].off < w.to && at < w.to; i++ {
			e := l.extents[i]
			if e.off > at {
				missing = l.below(off, buf, span{at, e.off}, missing)
				at = e.off
			}
			n := copy(buf[at-off:w.to-off], e.data[at-e.off:])
			at += int64(n)
		}
		if at < w.to {
			missing = l.below(off, buf, span{at, w.to}, missing)
		}
	}
	return missing
}

// below splits s, of which no extent knows, at the cut: what is behind it is
// zero, what is before it must come from below.
func (l *layer) below(off int64, buf []byte, s span, missing []span) []span {
	to := s.to
	if l.cut >= 0 {
		to = min(to, max(s.from, l.cut))
	}
	clear(buf[to-off : s.to-off])
	if s.from < to {
		missing = append(missing, span{s.from, to})
	}
	return missing
}

// over puts top, the newer layer, over l, which takes it in. Extents that were
// sent are left out: the cluster has them. The caller forgets a cut that was
// made: made again, it would drop what others wrote since.
func (l *layer) over(top *layer) *layer {
	m := newLayer()
	*m = *l
	m.extents, m.bytes, m.memory, m.pieces, m.end = nil, 0, 0, nil, max(0, l.cut, l.grow)
	for _, e := range l.extents {
		if !e.sent {
			m.add(e)
			m.end = max(m.end, e.end())
		}
	}
	if top.cut >= 0 {
		m.truncate(top.cut, top.mtime)
	}
	if top.grow > 0 {
		m.grow = top.grow
	}
	for _, e := range top.extents {
		from := 0
		for _, to := range append(slices.Clip(e.breaks), len(e.data)) {
			m.write(e.off+int64(from), e.data[from:to], e.tail, top.mtime)
			from = to
		}
	}
	m.end = max(m.end, top.end)
	if top.mtime != 0 {
		m.touch(top.mtime)
	}
	merge(&m.attr, top.attr)
	m.ctime = max(m.ctime, top.ctime)
	return m
}

// take moves the cut and extents, none of them appended, into a layer of their own:
// all, or those that fill a whole piece where that is most of the bytes. The
// attributes stay, for whoever sends the rest; the mode goes along, too: it may lack setuid.
func (l *layer) take(all bool) *layer {
	whole := int64(0)
	for _, e := range l.extents {
		whole += int64(len(e.data)) / pieceSize * pieceSize
	}
	taken := &layer{cut: l.cut, grow: l.grow, end: max(l.cut, l.grow), attr: api.SetAttr{Mode: l.attr.Mode}}
	var rest []extent
	for _, e := range l.extents {
		if all || 2*whole < l.bytes || len(e.data) == pieceSize {
			taken.add(e)
			taken.end = max(taken.end, e.end())
		} else {
			rest = append(rest, e)
		}
	}
	l.extents, l.bytes, l.memory, l.cut, l.grow = rest, l.bytes-taken.bytes, l.memory-taken.memory, -1, 0
	return taken
}

// appends reports whether there are appended extents.
func (l *layer) appends() bool { return len(l.extents) > 0 && l.extents[len(l.extents)-1].tail }

// placed reports whether the offsets of all extents are known. That of an appended one is known
// only if it replaces the end of the file.
func (l *layer) placed() bool { return !l.appends() || l.endsByWrite() }

// cutAt is the cut; math.MaxInt64 when there is none.
func (l *layer) cutAt() int64 {
	if l.cut < 0 {
		return math.MaxInt64
	}
	return l.cut
}

// endsByWrite reports whether the layer is one write that makes its cut in passing.
func (l *layer) endsByWrite() bool {
	return len(l.extents) == 1 && l.extents[0].off <= l.cut && l.extents[0].end() == l.end
}

// single reports whether one request makes all of the layer's changes.
func (l *layer) single() bool {
	if len(l.extents) == 0 {
		return l.cut < 0 || l.end == l.cut
	}
	return l.endsByWrite() || len(l.extents) == 1 && l.cut < 0 && l.grow == 0
}
