package device

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// A slot is a segment of shared memory, with a state and a request. journal.Version covers its layout.
const (
	reading  = iota // it is empty, or the kernel has copied all or a part of a request
	received        // the request is whole, and no handler has it
	started

	// requestOffset aligns the data of a write.
	requestOffset = 512 - unsafe.Sizeof(fuse.WriteIn{})
)

type slot struct {
	segment []byte
	used    int       // the bytes that take memory
	parts   [1][]byte // saves an allocation for each request
}

func (s *slot) state() *atomic.Uint32  { return shm.Word(s.segment, 0) }
func (s *slot) buffer() []byte         { return s.segment[requestOffset:] }
func (s *slot) header() *fuse.InHeader { return view[fuse.InHeader](s.buffer()) }
func (s *slot) request() []byte        { return s.buffer()[:s.header().Length] }

func (s *slot) clear() {
	s.header().Opcode = 0
	s.state().Store(reading)
}

func (s *slot) isForget() bool {
	return s.header().Opcode == opForget || s.header().Opcode == opBatchForget
}

// isPage reports whether the request is the write of a mapped page.
func (s *slot) isPage() bool {
	return s.header().Opcode == opWrite && view[fuse.WriteIn](s.buffer()).WriteFlags&fuse.WRITE_CACHE != 0
}

// payloadBytes returns how much data the request asks for.
func (s *slot) payloadBytes() uint32 {
	switch s.header().Opcode {
	case opRead, opReadDir, opReadDirPlus:
		return view[fuse.ReadIn](s.buffer()).Size
	case opGetXattr, opListXattr:
		return view[fuse.GetXAttrIn](s.buffer()).Size
	case opIoctl:
		return view[fuse.IoctlIn](s.buffer()).OutSize
	}
	return 0
}

// slots is safe for concurrent use.
type slots struct {
	used atomic.Int64

	mu     sync.Mutex // guards the fields below
	memory *shm.Memory
	free   []*slot // the most recently used last
	idle   int     // so many of those have not been taken since Trim
}

func (t *slots) take() (*slot, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := len(t.free) - 1; last >= 0 {
		s := t.free[last]
		t.free, t.idle = t.free[:last], min(t.idle, last)
		return s, nil
	}
	segment, err := t.memory.Grow()
	return &slot{segment: segment}, err
}

func (t *slots) put(s *slot) {
	s.clear()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free = append(t.free, s)
}

// noteUse records the length of a request in a slot that the caller has taken.
func (t *slots) noteUse(s *slot, bytes int) {
	if bytes > s.used {
		t.used.Add(int64(bytes - s.used))
		s.used = bytes
	}
}

func (t *slots) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free, t.idle = nil, 0
	t.memory.Close()
}

// Trim frees the memory of the slots that have not been used since the last call.
func (c *Conn) Trim() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stage == stopped { // they may be a successor's
		return
	}
	t := &c.slots
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.free[:t.idle] {
		if s.used > 0 {
			shm.Discard(s.segment)
			t.used.Add(-int64(s.used))
			s.used = 0
		}
	}
	t.idle = len(t.free)
}

// Bytes returns the memory that requests take outside the Go heap.
func (c *Conn) Bytes() int64 { return c.slots.used.Load() }
