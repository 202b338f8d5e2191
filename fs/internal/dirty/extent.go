package dirty

import (
	"slices"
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

// Rest returns a copy of the extent without its first n bytes.
func (e Extent) Rest(n int) Extent {
	rest := e.part(e.Off+int64(n), e.End())
	for _, at := range e.breaks {
		if at > n {
			rest.breaks = append(rest.breaks, at-n)
		}
	}
	return rest
}

// noteBreak is called before a write of n bytes is appended to e. It keeps just enough boundaries
// that each run between two of them is a single write or fits into MinRequest.
func (e *Extent) noteBreak(n int) {
	last := 0
	if len(e.breaks) > 0 {
		last = e.breaks[len(e.breaks)-1]
	}
	if len(e.Data)+n-last > MinRequest {
		e.breaks = append(e.breaks, len(e.Data))
	}
}

// Extent is a run of written bytes.
type Extent struct {
	Off      int64
	Data     []byte
	Appended bool // goes to the end of the file at flush time; Off is provisional
	Sent     bool // the cluster has it

	breaks []int // if Appended: ascending indexes into Data at which a write(2) began
}

// extentBytes is the approximate overhead of an extent in a slice that grows by doubling.
const extentBytes = 96

// memory returns the bytes of memory that the extent uses.
func (e Extent) memory() int64 { return int64(cap(e.Data)) + extentBytes }

func (e Extent) End() int64 { return e.Off + int64(len(e.Data)) }

// part copies the bytes [from, to). A subslice would keep the whole buffer alive.
func (e Extent) part(from, to int64) Extent {
	return Extent{Off: from, Data: cloneExact(e.Data[from-e.Off : to-e.Off]), Appended: e.Appended}
}

// cloneExact copies p without spare capacity.
func cloneExact(p []byte) []byte { return slices.Clip(slices.Clone(p)) }
