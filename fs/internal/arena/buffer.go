package arena

import (
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// Buffer is some bytes of a fixed capacity. One user at a time may change it. No record may refer to it
// after its last Release.
type Buffer struct {
	arena *Arena
	block *block // nil if it is on the heap
	off   int
	data  []byte
	sum   uint32 // of data, unless it is on the heap
	users atomic.Int32
}

// Bytes returns the content, which only the methods may change. It is valid until Release.
func (b *Buffer) Bytes() []byte { return b.data }

// Append adds bytes that fit. What was saved before stays valid.
func (b *Buffer) Append(p []byte) {
	at := len(b.data)
	b.data = b.data[:at+len(p)]
	if copy(b.data[at:], p); b.block != nil {
		b.sum = extendSum(b.sum, p)
	}
}

// Overwrite replaces some of the bytes. What was saved before is then torn, as in Arena.Adopt.
func (b *Buffer) Overwrite(at int, p []byte) {
	old := b.data[at : at+len(p)]
	if b.block != nil {
		b.sum ^= padSum(extendSum(0, old)^extendSum(0, p), len(b.data)-at-len(p))
	}
	copy(old, p)
}

// Copy returns a new buffer with the same content, for so many bytes.
func (b *Buffer) Copy(bytes int) *Buffer {
	c := b.arena.Get(bytes)
	if b.block == nil {
		c.Append(b.data)
	} else { // damage stays visible
		c.data, c.sum = append(c.data, b.data...), b.sum
	}
	return c
}

// Saved returns what Arena.Adopt needs.
func (b *Buffer) Saved() journal.Bytes {
	if b == nil || b.block == nil {
		return journal.Bytes{}
	}
	return journal.Bytes{Address: b.block.Address + uint64(b.off), Capacity: cap(b.data), Length: len(b.data), Sum: b.sum}
}

// Share adds a user, who must call Release too.
func (b *Buffer) Share() *Buffer {
	b.users.Add(1)
	return b
}

// Release ends one use of a buffer, which may be nil.
func (b *Buffer) Release() {
	if b == nil {
		return
	}
	switch users := b.users.Add(-1); {
	case users == 0:
		b.arena.put(b)
	case users < 0:
		panic("a buffer was released twice")
	}
}
