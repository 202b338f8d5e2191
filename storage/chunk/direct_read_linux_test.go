package chunk

import (
	"bytes"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// The range is far enough from the header that the kernel does not read ahead into it.
const coldOffset, coldLength = 3 << 20, 256 << 10

// coldChunk stores a chunk that is not in the page cache, and that counts as never read.
func coldChunk(t *testing.T) (s *Store, chunk object.ChunkID, data []byte, file *os.File) {
	s = openPaged(t, Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}})
	chunk, data = id(1), noise(4<<20, 1)
	_, err := s.PutPieces(t.Context(), chunk, framesOf(data, -1))
	must(t, err)
	file, err = os.OpenFile(s.disks()[0].path(chunk), os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(func() { file.Close() })
	if !isUncached(file) {
		need.Skip(t, "this kernel and temporary directory allow no direct reads")
	}
	for i := range pageCacheDoor.bits {
		pageCacheDoor.bits[i].Store(0)
	}
	return s, chunk, data, file
}

func isUncached(file *os.File) bool {
	dst := iobuf.Get(coldLength)
	defer iobuf.Put(dst)
	return iobuf.IsWorthReadingDirect(int(file.Fd()), dst, coldOffset+2*pageSize)
}

func TestRangeEntersThePageCacheAtItsSecondRead(t *testing.T) {
	s, id, data, file := coldChunk(t)
	dst := iobuf.Get(coldLength)
	defer iobuf.Put(dst)
	for read := 1; read <= 3; read++ {
		clear(dst)
		n, err := s.ReadAt(t.Context(), id, [32]byte{}, coldOffset, dst)
		if err != nil || !bytes.Equal(dst[:n], data[coldOffset:][:coldLength]) {
			t.Fatalf("read %d returned %d bytes that differ: %v", read, n, err)
		}
		if uncached := isUncached(file); uncached != (read == 1) {
			t.Errorf("after read %d, the range is uncached: %v", read, uncached)
		}
	}
}

func TestDirectReadFindsDamage(t *testing.T) {
	s, id, data, file := coldChunk(t)
	const damagedAt = coldOffset + 5*pageSize
	_, err := file.WriteAt([]byte{^data[damagedAt]}, 2*pageSize+damagedAt)
	must(t, err)
	must(t, file.Sync())
	must(t, unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
	dst := iobuf.Get(coldLength)
	defer iobuf.Put(dst)
	n, err := s.ReadAt(t.Context(), id, [32]byte{}, coldOffset, dst)
	if !object.IsKind(err, object.KindCorrupt) || n > damagedAt-coldOffset {
		t.Errorf("the read returned %d bytes and %v", n, err)
	}
}

func TestRecordIsReadPastThePageCache(t *testing.T) {
	s, _, _, _ := coldChunk(t)
	s.EnablePacks()
	data := noise(1<<20, 2)
	mustPut(t, s, id(2), []byte("first in the pack"))
	_, err := s.PutPieces(t.Context(), id(3), framesOf(data, -1))
	must(t, err)
	f, err := s.find(id(3))
	must(t, err)
	defer f.Close()
	dst := iobuf.Get(coldLength)
	defer iobuf.Put(dst)
	if !f.readDirect(coldLength, dst) || !bytes.Equal(dst, data[coldLength:][:coldLength]) {
		t.Error("the record was not written and read directly")
	}
}
