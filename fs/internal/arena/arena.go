// Package arena has the buffers of unsent changes. They are in the journal's file, so that a successor
// finds them where they are. Without a journal they are on the heap.
package arena

import (
	"math/bits"
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

const (
	// MaxBytes is the largest capacity of a buffer, and minBytes the smallest. Each is a power of two.
	MaxBytes = journal.BlockBytes
	minBytes = 128

	topOrder = 16 // a buffer of order n has minBytes<<n bytes

	// idleTrims is for how many calls of Trim a block keeps its free pages after an allocation.
	idleTrims = 4
)

// Arena allocates buffers. It is safe for concurrent use, and its lock precedes only the journal's.
type Arena struct {
	journal *journal.Journal
	heap    [topOrder + 1]sync.Pool // of *Buffer

	mu       sync.Mutex // guards the fields below
	blocks   []*block
	used     int // by the buffers in blocks
	headroom *headroom
}

// New returns the arena of a journal, which may be nil. Adopt all that is needed of an earlier worker's
// buffers before the first call of Get or Trim.
func New(j *journal.Journal) *Arena {
	a := &Arena{journal: j, headroom: &headroom{limit: maxHeadroom}}
	for _, b := range j.Blocks() {
		a.blocks = append(a.blocks, &block{Block: b, hasFreePages: true})
	}
	return a
}

// Journal returns the arena's journal, or nil.
func (a *Arena) Journal() *journal.Journal { return a.journal }

func orderOf(bytes int) int { return bits.Len(uint(max(bytes, minBytes)-1) / minBytes) }

// Capacity returns that of a buffer for so many bytes.
func Capacity(bytes int) int { return minBytes << orderOf(bytes) }

// Get returns an empty buffer for up to MaxBytes.
func (a *Arena) Get(bytes int) *Buffer {
	order := orderOf(bytes)
	b := a.getShared(order)
	if b == nil {
		if b, _ = a.heap[order].Get().(*Buffer); b == nil {
			b = &Buffer{arena: a, data: make([]byte, 0, minBytes<<order)}
		}
	}
	b.users.Store(1)
	return b
}

// getShared returns nil if no successor could use the buffer. It prefers the first blocks, so that the
// others become idle.
func (a *Arena) getShared(order int) *Buffer {
	if a.journal == nil || a.journal.IsSealed() {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.headroom.cover(a.used + minBytes<<order)
	for i := 0; ; i++ {
		if i == len(a.blocks) {
			added, ok := a.journal.NewBlock()
			if !ok {
				return nil
			}
			a.blocks = append(a.blocks, &block{Block: added})
		}
		if off, ok := a.blocks[i].allocate(order); ok {
			return a.bufferAt(a.blocks[i], off, order)
		}
	}
}

// bufferAt returns the buffer that has just been allocated there. The caller holds the lock.
func (a *Arena) bufferAt(in *block, off, order int) *Buffer {
	a.used += minBytes << order
	return &Buffer{arena: a, block: in, off: off, data: in.Data[off : off : off+minBytes<<order]}
}

func (a *Arena) put(b *Buffer) {
	order := orderOf(cap(b.data))
	if b.block == nil {
		b.data = b.data[:0]
		a.heap[order].Put(b)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	b.block.free(b.off, order)
	a.used -= minBytes << order
}

// Adopt returns the buffer that an earlier worker has saved. torn says that it may have been overwritten
// since. If it is damaged, Adopt tells the journal and returns nil.
func (a *Arena) Adopt(v journal.Bytes, torn bool) *Buffer {
	b := a.take(v)
	if b != nil {
		b.users.Store(1)
		b.data = b.data[:v.Length]
		if b.sum = extendSum(0, b.data); b.sum == v.Sum || torn {
			return b
		}
		b.Release()
	}
	a.journal.NoteDamage()
	return nil
}

// take allocates the buffer at an address, or returns nil if there can be none.
func (a *Arena) take(v journal.Bytes) *Buffer {
	if v.Length < 0 || v.Length > v.Capacity || v.Capacity > MaxBytes || v.Capacity != Capacity(v.Capacity) {
		return nil
	}
	off, order := int(v.Address%MaxBytes), orderOf(v.Capacity)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.blocks {
		if b.Address == v.Address-uint64(off) && off%v.Capacity == 0 && b.allocateAt(off, order) {
			return a.bufferAt(b, off, order)
		}
	}
	return nil
}

// Trim returns the free pages of the blocks that have become idle to the system. Call it several times a
// second. A fresh page costs more than filling it does, so a busy block keeps its pages.
func (a *Arena) Trim() {
	a.mu.Lock()
	defer a.mu.Unlock()
	idle := true
	for _, b := range a.blocks {
		if b.busyFor > 0 {
			b.busyFor, idle = b.busyFor-1, false
		} else if b.hasFreePages && !a.journal.IsSealed() {
			b.discard(1, topOrder)
			b.hasFreePages = false
		}
	}
	if idle {
		a.headroom.shrink(a.used)
	}
}

// Bytes returns at least the memory that the buffers and their headroom take outside the Go heap, but for parts of pages.
func (a *Arena) Bytes() (bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.blocks {
		if b.hasFreePages {
			bytes += MaxBytes
		} else {
			bytes += int64(b.used)
		}
	}
	return bytes + int64(a.headroom.occupied)
}
