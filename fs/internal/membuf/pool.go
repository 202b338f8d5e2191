package membuf

import (
	"sync"
)

// Pool recycles buffers of one size. Fresh memory costs a page fault per 4 KiB and must be zeroed,
// which is a quarter of the mount's work on large files. Buffers that are not returned are garbage
// collected. It is safe for concurrent use.
type Pool struct {
	Size int
	pool sync.Pool // of *[]byte
}

// Capacity returns the capacity of Get(n): a pooled buffer's if n is more than half of one.
func (b *Pool) Capacity(n int) int {
	if n > b.Size/2 {
		return max(n, b.Size)
	}
	return n
}

// Get returns n bytes of undefined content.
func (b *Pool) Get(n int) []byte {
	if b.Capacity(n) != b.Size {
		return make([]byte, n)
	}
	if used, ok := b.pool.Get().(*[]byte); ok {
		return (*used)[:n]
	}
	return make([]byte, n, b.Size)
}

// Put recycles a result of Get. The caller must not use it afterwards.
func (b *Pool) Put(p []byte) {
	if cap(p) == b.Size {
		b.pool.Put(&p)
	}
}
