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
	mapping  []byte
	occupied int
}

func headroomFor(bytes int) int { return min(bytes, maxHeadroom) / headroomStep * headroomStep }

// cover occupies the headroom for so many bytes of buffers.
func (h *headroom) cover(bytes int) {
	want := headroomFor(bytes)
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
	if want := headroomFor(bytes); want < h.occupied && unix.Madvise(h.mapping[want:], unix.MADV_DONTNEED) == nil {
		h.occupied = want
	}
}
