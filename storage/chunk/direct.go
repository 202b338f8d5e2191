package chunk

import (
	"unsafe"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Paged chunks are written past the page cache, straight from the caller's memory. Filling, writing
// back and later reclaiming its pages costs more CPU than anything else in a put, and evicts data
// that is being read. The price is that a chunk's first read comes from the disk.

// writeDirect writes a prefix of the chunk's data past the page cache, and returns its length. That
// is 0 where the filesystem or the alignment of the memory does not allow it. The caller writes the
// rest in the usual way, and so meets any lasting error of the disk.
func (p *packed) writeDirect(f vfs.File) (written int64, err error) {
	parts := wholePages(p.parts)
	if !p.paged || len(parts) == 0 || setDirect(f, true) != nil {
		return 0, nil
	}
	preallocate(f, p.fileSize())
	return writeParts(f, parts, p.dataOffset()), setDirect(f, false)
}

// minDirectRead is the length of the shortest read that may bypass the page cache.
const minDirectRead = 128 << 10

// wholePages returns the longest prefix of parts that consists of whole pages of memory.
func wholePages(parts [][]byte) (prefix [][]byte) {
	for _, part := range parts {
		if len(part) < pageSize || uintptr(unsafe.Pointer(&part[0]))%pageSize != 0 {
			break
		}
		extra := len(part) % pageSize
		if prefix = append(prefix, part[:len(part)-extra]); extra != 0 {
			break
		}
	}
	return prefix
}
