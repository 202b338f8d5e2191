package kernel

import "math"

// The kernel gives an append its own size of the file as the offset. It reads that size under the inode's
// lock, and so after the reply to the file's previous write, but a stat or a notification can change it
// before the mount sees the request. This file tracks the sizes that the kernel can have had meanwhile.

// sizeRange has the sizes from least to most. most never falls while the file is open, because
// NeedsLookup records a lower size before the kernel has it.
type sizeRange struct{ least, most int64 }

// anySize is the range of a file about which nothing is known.
var anySize = sizeRange{0, math.MaxInt64}

// widenEnds follows a change of minSize or maxSize.
func (n *node) widenEnds() {
	n.ends = sizeRange{min(n.ends.least, n.minSize), max(n.ends.most, n.maxSize)}
}

// Position is where a write begins, as the kernel may have seen it.
type Position int

const (
	NotAtEnd   Position = iota // so it is no append
	AtEnd                      // at the only size that the kernel has had
	AtLeastEnd                 // at the lowest of several
	MaybeAtEnd                 // among the others
)

// PositionOf returns the position of a write that is not from a mapping.
func (k *Kernel) PositionOf(fl *File, offset int64) Position {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	switch n := k.table.m[fl.ID]; {
	case n.ends.least > n.ends.most: // it was never given a size
		return MaybeAtEnd
	case offset < n.ends.least || offset > n.ends.most:
		return NotAtEnd
	case offset > n.ends.least:
		return MaybeAtEnd
	case offset < n.maxSize:
		return AtLeastEnd
	}
	return AtEnd
}

// noteWritten is NoteGrown for a write that has succeeded.
func (t *table) noteWritten(w *Write) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, end := t.m[w.File.ID], w.span().To
	t.setSizes(w.File.ID, n, max(n.minSize, end), max(n.maxSize, end))
	switch {
	case w.Appended: // the call's next request continues here, whatever the size is by then
		n.ends.least = end
	case !w.isMapped(): // that one holds no lock
		n.ends.least = n.minSize
	}
}

// forgetEnds makes any offset a possible end of an open file. Its next write raises the least one.
func (t *table) forgetEnds(fl *File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.m[fl.ID].ends = anySize
}
