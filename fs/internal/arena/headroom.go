package arena

import (
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// A kill for lack of memory does not free the buffers, and a successor needs memory to send them. So a worker
// occupies as much again as they take, up to maxHeadroom, which its death does free.
const maxHeadroom, headroomStep = 8 << 20, 1 << 20

// headroom is memory that is occupied and never used.
type headroom struct {
	mapping         []byte
	occupied, limit int
}

func (h *headroom) sizeFor(bytes int) int { return min(bytes, h.limit) / headroomStep * headroomStep }

// cover occupies the headroom for so many bytes of buffers.
func (h *headroom) cover(bytes int) {
	want := h.sizeFor(bytes)
	if want <= h.occupied {
		return
	}
	if h.mapping == nil {
		mapping, err := unix.Mmap(-1, 0, maxHeadroom, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
		if err != nil { // the successor does without
			return
		}
		h.mapping = mapping
		runtime.AddCleanup(h, func(mapping []byte) { _ = unix.Munmap(mapping) }, mapping)
	}
	shm.Populate(h.mapping[h.occupied:want])
	h.occupied = want
}

// shrink frees what exceeds the headroom for so many bytes of buffers.
func (h *headroom) shrink(bytes int) {
	if want := h.sizeFor(bytes); want < h.occupied && unix.Madvise(h.mapping[want:], unix.MADV_DONTNEED) == nil {
		h.occupied = want
	}
}

// LimitHeadroom bounds the memory that the arena occupies for a successor, and returns the most that this takes.
func (a *Arena) LimitHeadroom(bytes int64) int64 {
	if a.journal == nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.headroom.limit = int(min(bytes, maxHeadroom))
	return int64(a.headroom.sizeFor(maxHeadroom))
}
