package chunk

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// framesOf copies data into pieces as a node buffers them. That with the index misaligned starts in
// the middle of a page of memory.
func framesOf(data []byte, misaligned int) (pieces [][]byte) {
	for frame := range slices.Chunk(data, FrameSize) {
		buf := make([]byte, 2*FrameSize)
		if len(pieces) == misaligned {
			buf = buf[1:]
		}
		pieces = append(pieces, buf[:copy(buf, frame)])
	}
	return pieces
}

// A chunk's file has the same bytes however much of it was written past the page cache.
func TestDirectWritesMakeTheSameFile(t *testing.T) {
	t.Parallel()
	onDisk := func() Options { return Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}} }
	plain, packed, inMemory := openPaged(t, onDisk()), openPacked(t, onDisk()), openPaged(t, Options{})
	for i, c := range []struct{ size, misaligned, direct int }{
		{minPaged, -1, minPaged},
		{maxPacked, -1, maxPacked},
		{2<<20 + pageSize + 1, -1, 2<<20 + pageSize},
		{2<<20 + 1, -1, 2 << 20},
		{minPaged, 2, 2 * FrameSize},
		{minPaged, 0, 0},
	} {
		data := noise(c.size, int64(i))
		pieces := framesOf(data, c.misaligned)
		for _, s := range []*Store{inMemory, plain, packed} {
			_, err := s.PutPieces(t.Context(), id(i), pieces)
			must(t, err)
			wantChunk(t, s, id(i), data)
			if !bytes.Equal(fileOf(t, s, id(i)), fileOf(t, inMemory, id(i))) {
				t.Errorf("%+v: the files differ", c)
			}
		}
		f, err := vfs.OS().OpenFile("probe", filepath.Join(t.TempDir(), "probe"), os.O_CREATE|os.O_WRONLY, 0o600)
		must(t, err)
		defer f.Close()
		if err := setDirect(f, true); err != nil {
			need.Skip(t, "the temporary directory takes no direct writes: %v", err)
		}
		p := &encoded{header: header{paged: true, length: int64(c.size), stored: int64(c.size)}, parts: pieces}
		if n, err := p.writeDirect(f); err != nil || n != int64(c.direct) {
			t.Errorf("%+v: %d bytes were written directly, %v", c, n, err)
		}
	}
}
