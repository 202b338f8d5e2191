// Package iobuf lends buffers for file data, which are page-aligned and lie in huge pages where the
// system has them. Direct I/O hands the disk one segment for each physically contiguous range, and
// 256 segments for each MiB can cut its rate to a third. Reusing the memory also saves the page
// faults and the zeroing of a fresh allocation.
//
// The callers bound how much they borrow. A buffer that is never returned keeps its slab for good.
package iobuf

import (
	"math/bits"
	"slices"
	"sync"
	"unsafe"
)

const (
	unit     = 64 << 10  // the smallest buffer; each is a power of two of units
	maxSize  = 64 * unit // the largest, whose units are one word of a slab's bitmap
	slabSize = 2 * maxSize
	hugePage = 2 << 20
)

// slab is Go memory, so a stale reference to it can corrupt a buffer but not crash the process.
type slab struct {
	data []byte
	lent [slabSize / maxSize]uint64 // a bit for each unit
}

var (
	mu    sync.Mutex // guards slabs and their bitmaps
	slabs []*slab    // the first, and all that have lent a buffer
	idle  sync.Pool  // of *slab, until the garbage collector frees them
)

// Capacity returns the capacity of Get(n).
func Capacity(n int) int {
	if !isLent(n) {
		return n
	}
	return 1 << bits.Len(uint(n-1))
}

// isLent reports whether a buffer of n bytes comes from a slab. Others are ordinary allocations.
func isLent(n int) bool { return unit/2 < n && n <= maxSize }

// Get returns n bytes of undefined content. The caller must pass them to Put.
func Get(n int) []byte {
	if !isLent(n) {
		return make([]byte, n)
	}
	units := Capacity(n) / unit
	mu.Lock()
	defer mu.Unlock()
	for _, s := range slabs {
		if b := s.take(units); b != nil {
			return b[:n]
		}
	}
	s, ok := idle.Get().(*slab)
	if !ok {
		s = newSlab()
	}
	slabs = append(slabs, s)
	return s.take(units)[:n]
}

// Put returns a result of Get, whose length may have changed. The caller must not use it afterwards.
// Put ignores any other slice.
func Put(b []byte) {
	if cap(b) < unit {
		return
	}
	mu.Lock()
	defer mu.Unlock()
	for i, s := range slabs {
		at := address(b) - address(s.data)
		if at >= slabSize {
			continue
		}
		word, mask := &s.lent[at/maxSize], run(cap(b)/unit)<<(at%maxSize/unit)
		if *word&mask != mask {
			panic("iobuf: a buffer was returned twice")
		}
		if *word &^= mask; i > 0 && s.lent == [len(s.lent)]uint64{} {
			slabs = slices.Delete(slabs, i, i+1)
			idle.Put(s)
		}
		return
	}
}

func newSlab() *slab {
	b := make([]byte, slabSize+hugePage)
	b = b[-address(b)%hugePage:][:slabSize]
	useHugePages(b)
	return &slab{data: b}
}

// take lends the first free run of units that is aligned to its length, or returns nil.
func (s *slab) take(units int) []byte {
	for i, word := range s.lent {
		for first := bits.TrailingZeros64(^word) &^ (units - 1); first < 64; first += units {
			if mask := run(units) << first; word&mask == 0 {
				s.lent[i] |= mask
				at := i*maxSize + first*unit
				return s.data[at : at : at+units*unit]
			}
		}
	}
	return nil
}

// run returns a word whose lowest n bits are set.
func run(n int) uint64 { return 1<<n - 1 }

func address(b []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(b))) }
