package faults

import "math/bits"

const (
	// A link is bad after so many misses in the last eight rounds, and a disk after so many stalls.
	linkMisses = 3
	diskStalls = 4
)

// window holds the outcomes of the last eight rounds. It turns bad at a number of failures, and good
// again only when none is left, so that a lossy link does not flap.
type window struct {
	failures uint8 // one bit for each round
	bad      bool
}

func (w *window) add(failed bool, limit int) {
	if w.failures <<= 1; failed {
		w.failures |= 1
	}
	w.bad = bits.OnesCount8(w.failures) >= limit || w.bad && w.failures != 0
}
