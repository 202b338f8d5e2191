package fs

import "sync"

// buffers are of one size, and used again: fresh memory costs a page fault for each 4 KiB and is cleared, which for
// large files was a fourth of the mount's work. What is not given back is left to the collector. It is safe for concurrent use.
type buffers struct {
	size int
	pool sync.Pool // of *[]byte
}

// room is the capacity of what take returns for n bytes: a buffer's, where they are more than half of one.
func (b *buffers) room(n int) int {
	if n > b.size/2 {
		return max(n, b.size)
	}
	return n
}

// take returns n bytes with any content.
func (b *buffers) take(n int) []byte {
	if b.room(n) != b.size {
		return make([]byte, n)
	}
	if used, ok := b.pool.Get().(*[]byte); ok {
		return (*used)[:n]
	}
	return make([]byte, n, b.size)
}

// give takes back what take returned, and nobody uses any more.
func (b *buffers) give(p []byte) {
	if cap(p) == b.size {
		b.pool.Put(&p)
	}
}
