package chunk

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Large chunks are written past the page cache. Filling, writing back and later reclaiming its
// pages costs more CPU than anything else in a put, and evicts data that is being read. The price is
// that a chunk's first read comes from the disk.

const (
	// minDirect is the fewest stored bytes of a chunk that is written directly.
	minDirect = 1 << 20
	// directStep is the size of one direct write.
	directStep = 1 << 20
	// maxDirectPuts bounds the memory for direct writes. Further puts use the page cache.
	maxDirectPuts = 16
)

// directBuffers lends the aligned memory that direct writes need. It is safe for concurrent use.
type directBuffers struct {
	lent atomic.Int32
	pool sync.Pool // of *[directStep]byte
}

// get returns a buffer to pass to put, or nil if too many are lent.
func (d *directBuffers) get() *[directStep]byte {
	if d.lent.Add(1) > maxDirectPuts {
		d.lent.Add(-1)
		return nil
	}
	if buf, ok := d.pool.Get().(*[directStep]byte); ok {
		return buf
	}
	page := os.Getpagesize()
	b := make([]byte, directStep+page)
	return (*[directStep]byte)(b[page-int(uintptr(unsafe.Pointer(&b[0]))%uintptr(page)):])
}

func (d *directBuffers) put(buf *[directStep]byte) {
	d.pool.Put(buf)
	d.lent.Add(-1)
}

// writeDirect writes the whole pages of the frames past the page cache. It returns the range of the
// file that it wrote, which is empty where the filesystem cannot do that.
func (p *packed) writeDirect(f vfs.File, buffers *directBuffers) (from, to int64, err error) {
	if p.stored < minDirect {
		return 0, 0, nil
	}
	buf := buffers.get()
	if buf == nil {
		return 0, 0, nil
	}
	defer buffers.put(buf)
	if setDirect(f, true) != nil {
		return 0, 0, nil
	}
	preallocate(f, p.fileSize())
	page := int64(os.Getpagesize())
	from, end := (p.dataOffset()+page-1)/page*page, p.fileSize()/page*page
	for to = from; to < end; {
		b := buf[:0]
		for _, part := range p.partsIn(to, min(end, to+directStep)) {
			b = append(b, part...)
		}
		if _, err := f.WriteAt(b, to); errors.Is(err, syscall.EINVAL) {
			break // its blocks are larger than a page
		} else if err != nil {
			return 0, 0, err
		}
		to += int64(len(b))
	}
	return from, to, setDirect(f, false)
}
