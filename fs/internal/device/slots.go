package device

import (
	"slices"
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
	pinned  bool      // all do, so that the kernel can copy a request without a page fault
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

func (s *slot) isOpen() bool { return s.header().Opcode == opOpen || s.header().Opcode == opCreate }

// mayBeAsync reports whether the request's thread may have gone on without the reply.
func (s *slot) mayBeAsync() bool {
	op := s.header().Opcode
	return op == opRead || op == opWrite || op == opRelease || op == opReleaseDir || op == opInterrupt || s.isForget()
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

// A page fault fails in a process that is being killed, and the kernel then fails the request that it was
// copying. So requests are read only into pinned slots. Once sparePinned more are pinned than the readers
// need, a request of up to smallRequest bytes moves to another slot, since it may wait for long.
const sparePinned, smallRequest = 5, 64 << 10

// slots is safe for concurrent use.
type slots struct {
	used   atomic.Int64
	pinned atomic.Int32

	mu           sync.Mutex // guards the fields below
	memory       *shm.Memory
	free, vacant slotStack // those that are pinned, and the others
}

type slotStack struct {
	slots []*slot // the most recently used last
	idle  int     // so many of those have not been taken since Trim
}

func (st *slotStack) pop() *slot {
	last := len(st.slots) - 1
	if last < 0 {
		return nil
	}
	s := st.slots[last]
	st.slots, st.idle = st.slots[:last], min(st.idle, last)
	return s
}

// take returns a slot from the first of some stacks that has one, or else a new one.
func (t *slots) take(from ...*slotStack) (*slot, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, st := range from {
		if s := st.pop(); s != nil {
			return s, nil
		}
	}
	segment, err := t.memory.Grow(1)
	return &slot{segment: segment}, err
}

// takePinned returns a slot to read into.
func (t *slots) takePinned() (*slot, error) {
	s, err := t.take(&t.free, &t.vacant)
	if err == nil && !s.pinned {
		shm.Pin(s.segment)
		s.pinned = true
		t.pinned.Add(1)
		t.noteUse(s, len(s.segment))
	}
	return s, err
}

// vacate returns the slot in which to serve a request that was just read. A crash may leave that in both.
func (t *slots) vacate(s *slot, readers int) *slot {
	if int(t.pinned.Load()) < readers+sparePinned || len(s.request()) > smallRequest || s.isForget() {
		return s
	}
	other, err := t.take(&t.vacant)
	if err != nil {
		return s
	}
	const opcode = 1 // the word that makes a slot count
	request, to := s.request(), other.buffer()
	copy(to[8:], request[8:])
	other.header().Length = uint32(len(request))
	other.state().Store(received)
	shm.Word(to, opcode).Store(s.header().Opcode)
	t.noteUse(other, int(requestOffset)+len(request))
	t.put(s)
	return other
}

func (t *slots) put(s *slot) {
	s.clear()
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.pinned {
		t.free.slots = append(t.free.slots, s)
	} else {
		t.vacant.slots = append(t.vacant.slots, s)
	}
}

// noteUse records the length of a request in a slot that the caller has taken.
func (t *slots) noteUse(s *slot, bytes int) {
	if bytes > s.used {
		t.used.Add(int64(bytes - s.used))
		s.used = bytes
	}
}

// reset forgets the free slots, which are then listed again.
func (t *slots) reset() {
	for _, s := range t.free.slots {
		shm.Unpin(s.segment)
	}
	t.free, t.vacant = slotStack{}, slotStack{}
	t.pinned.Store(0)
	t.used.Store(0)
}

func (t *slots) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free, t.vacant = slotStack{}, slotStack{}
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
	unpinned := t.free.slots[:t.free.idle]
	for _, s := range slices.Concat(unpinned, t.vacant.slots[:t.vacant.idle]) {
		if s.pinned {
			shm.Unpin(s.segment)
			s.pinned = false
			t.pinned.Add(-1)
		}
		if s.used > 0 {
			shm.Discard(s.segment)
			t.used.Add(-int64(s.used))
			s.used = 0
		}
	}
	t.vacant.slots = slices.Concat(unpinned, t.vacant.slots)
	t.free.slots = slices.Delete(t.free.slots, 0, t.free.idle)
	t.free.idle, t.vacant.idle = len(t.free.slots), len(t.vacant.slots)
}

// Bytes returns the memory that requests take outside the Go heap.
func (c *Conn) Bytes() int64 { return c.slots.used.Load() }
