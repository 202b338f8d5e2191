package dirty

import (
	"slices"
	"sort"
)

// Punch makes a hole. It must lie within the size beneath this layer, which must have neither a cut
// nor appended extents.
func (l *Layer) Punch(s Span, now int64) {
	l.remove(s.From, s.To)
	i := sort.Search(len(l.Holes), func(i int) bool { return l.Holes[i].To >= s.From })
	j := i
	for ; j < len(l.Holes) && l.Holes[j].From <= s.To; j++ {
		s = s.Hull(l.Holes[j])
	}
	l.Holes, l.changed, l.holesChanged = slices.Replace(l.Holes, i, j, s), true, true
	// The cluster sets the mtime when it makes the hole, but an older one would follow it.
	if l.PendingAttr().Mtime != nil {
		l.Touch(now)
	}
}

// Allocate zeroes a span past the bytes beneath this layer, which must have no appended extents. With
// grow, the file reaches at least to the span's end. It never truncates.
func (l *Layer) Allocate(s Span, grow bool, now int64) {
	if !s.Empty() {
		l.remove(s.From, s.To)
	}
	if grow {
		l.End = max(l.End, s.To)
	}
	if l.End > l.Cut {
		l.Grow = l.End // the last extent may be gone
	}
	l.Touch(now)
}

// splitAtHoles zeroes the holes within s in buf, which starts at file offset off, and adds the rest
// of s to missing.
func (l *Layer) splitAtHoles(off int64, buf []byte, s Span, missing []Span) []Span {
	i := sort.Search(len(l.Holes), func(i int) bool { return l.Holes[i].To > s.From })
	for ; i < len(l.Holes) && l.Holes[i].From < s.To && !s.Empty(); i++ {
		hole := l.Holes[i].Intersect(s)
		if s.From < hole.From {
			missing = append(missing, Span{s.From, hole.From})
		}
		clear(buf[hole.From-off : hole.To-off])
		s.From = hole.To
	}
	if !s.Empty() {
		missing = append(missing, s)
	}
	return missing
}
