package chunk

import (
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// pageCacheDoor is shared by all stores, as the page cache is.
var pageCacheDoor doorkeeper

// readDirect fills dst from a paged chunk past the page cache, if this is the first read of a long
// range. Filling and later reclaiming pages would double its cost in CPU time, and a scan would evict
// what is read often. If readDirect returns false, for whatever reason, the usual read decides.
func (f *chunkFile) readDirect(off int64, dst []byte) (verified bool) {
	if !f.paged || len(dst) < minDirectRead {
		return false
	}
	at, worth := f.dataOffset()+off, false
	file, _ := f.imageReader.(vfs.File)
	if record, ok := f.imageReader.(*recordImage); ok {
		_, start, _ := record.Outer()
		file, at = record.pack, start+at
	}
	_ = control(file, func(fd uintptr) error {
		worth = iobuf.IsWorthReadingDirect(int(fd), dst, at)
		return nil
	})
	if !worth || pageCacheDoor.admits(f.id, off) {
		return false
	}
	fd, err := unix.Open(file.Name(), unix.O_RDONLY|unix.O_CLOEXEC, 0) // f's descriptor is shared
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	if !iobuf.ReadDirect(fd, dst, at) {
		return false
	}
	_, err = f.pages.check(off/pageSize, dst)
	return err == nil
}
