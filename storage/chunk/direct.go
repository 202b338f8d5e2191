package chunk

import (
	"os"
	"syscall"
	"unsafe"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Paged chunks are written past the page cache, straight from the caller's memory. Filling, writing
// back and later reclaiming its pages costs more CPU than anything else in a put, and evicts data
// that is being read. The price is that a chunk's first read comes from the disk.

// writeDirect writes a prefix of the chunk's data past the page cache, and returns its length. That
// is 0 where the filesystem or the alignment of the memory does not allow it. The caller writes the
// rest in the usual way, and so meets any lasting error of the disk.
func (p *encoded) writeDirect(f vfs.File) (written int64, err error) {
	parts := wholePages(p.parts)
	if !p.paged || len(parts) == 0 || setDirect(f, true) != nil {
		return 0, nil
	}
	preallocate(f, p.fileSize())
	return writeParts(f, parts, p.dataOffset()), setDirect(f, false)
}

// openDirect opens a new pack once more, for writes past the page cache, or returns nil. The kernel
// fails the next sync if a dirty part of its cache overlaps such a write. So pages must be blocks, and
// nobody may read ahead, which caches several pages as one.
func (d *disk) openDirect(pack packFile) vfs.File {
	if _, isOS := unwatched(pack.File).(syscall.Conn); !isOS || os.Getpagesize() != blockSize {
		return nil
	}
	f, err := d.fs.OpenFile(OpPack, pack.Name(), os.O_WRONLY, 0)
	if err != nil {
		return nil
	}
	if setDirect(f, true) != nil {
		_ = f.Close() // nothing was written
		return nil
	}
	forbidReadAhead(pack.File)
	d.packs.direct.Store(pack.name.number)
	return f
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
