package dirty

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
)

// MinRequest is the body size at or below which a 413 splits no further.
const MinRequest = 16 << 10

// PartEnd returns the end of a part of at most limit bytes that starts at index from. Appended data
// is split between write(2) calls if possible, since another mount's append may land between the
// parts.
func (e Extent) PartEnd(from, limit int) int {
	end := from + limit
	if end >= len(e.Data) {
		return len(e.Data)
	}
	if i, _ := slices.BinarySearch(e.breaks, end+1); i > 0 && e.breaks[i-1] > from {
		return e.breaks[i-1]
	}
	return end
}

// noteBreak is called before a write of n bytes is appended to e. It keeps just enough boundaries
// that each run between two of them is a single write or fits into MinRequest. It reports whether it
// has added one.
func (e *Extent) noteBreak(n int) bool {
	last := 0
	if len(e.breaks) > 0 {
		last = e.breaks[len(e.breaks)-1]
	}
	if len(e.Data)+n-last <= MinRequest {
		return false
	}
	e.breaks = append(e.breaks, len(e.Data))
	return true
}

// Extent is a run of written bytes.
type Extent struct {
	Off      int64
	Data     []byte
	Appended bool // goes to the end of the file at flush time; Off is provisional
	Sent     bool // the cluster has it

	breaks []int // if Appended: ascending indexes into Data at which a write(2) began
	*piece       // nil unless it is in a layer
}

// Buffer returns the one that has the bytes of an extent in a layer.
func (e Extent) Buffer() *arena.Buffer { return e.buffer }

// extentBytes is the approximate overhead of an extent, with its record, in a slice that grows by doubling.
const extentBytes = 256

// memory returns the bytes of memory that the extent uses.
func (e Extent) memory() int64 { return int64(cap(e.Data)) + extentBytes }

func (e Extent) End() int64 { return e.Off + int64(len(e.Data)) }
