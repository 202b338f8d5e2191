package chunk

import (
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// pageCacheDoor is shared by all stores, as the page cache is.
var pageCacheDoor doorkeeper

// readDirect fills dst from a paged chunk past the page cache, if this is the first read of a long
// range. Filling and later reclaiming pages would double its cost in CPU time, and a scan would evict
// what is read often. If readDirect returns false, for whatever reason, the usual read decides.
func (f *chunkFile) readDirect(off int64, dst []byte) (verified bool) {
	if !f.paged {
		return false
	}
	at := f.dataOffset() + off
	file, _ := f.imageReader.(vfs.File)
	if record, ok := f.imageReader.(*recordImage); ok {
		_, start, _ := record.Outer()
		file, at = record.pack, start+at
	}
	if !f.disk.readPastCache(file, f.id, dst, at) {
		return false
	}
	_, err := f.pages.check(off/pageSize, dst)
	return err == nil
}

// readPastCache is the reading part of readDirect, for a range of a chunk's file or pack.
func (d *disk) readPastCache(file vfs.File, id object.ChunkID, dst []byte, at int64) (filled bool) {
	if len(dst) < minDirectRead {
		return false
	}
	worth := false
	_ = control(unwatched(file), func(fd uintptr) error {
		worth = iobuf.IsWorthReadingDirect(int(fd), dst, at)
		return nil
	})
	if !worth || pageCacheDoor.admits(id, at) {
		return false
	}
	n, err := d.watchdog.read(dst, func(b []byte) (int, error) {
		fd, err := unix.Open(file.Name(), unix.O_RDONLY|unix.O_CLOEXEC, 0) // the file's descriptor is shared
		if err != nil {
			return 0, err
		}
		defer unix.Close(fd)
		if !iobuf.ReadDirect(fd, b, at) {
			return 0, nil
		}
		return len(b), nil
	})
	return err == nil && n == len(dst)
}

// readCached fills dst from the page cache, and reports whether it could. It never waits for the
// disk. RWF_NOWAIT alone would start to read missing pages, which blocks on a full queue.
func readCached(f vfs.File, dst []byte, off int64) (filled bool) {
	_ = control(f, func(fd uintptr) error {
		page := int64(unix.Getpagesize())
		pages := (off%page + int64(len(dst)) + page - 1) / page
		var stat unix.Cachestat_t
		err := unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(len(dst))}, &stat, 0)
		if err != nil || int64(stat.Cache) < pages {
			return err
		}
		n, err := unix.Preadv2(int(fd), [][]byte{dst}, off, unix.RWF_NOWAIT)
		filled = n == len(dst)
		return err
	})
	return filled
}
