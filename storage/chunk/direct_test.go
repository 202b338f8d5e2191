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

// A chunk's file has the same bytes whether or not it was written past the page cache.
func TestDirectWritesMakeTheSameFile(t *testing.T) {
	t.Parallel()
	open := func() *Store {
		return openStore(t, Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}, Compression: Zstd})
	}
	direct, cached := open(), open()
	cached.direct.lent.Store(maxDirectPuts)
	for i, data := range [][]byte{
		noise(minDirect, 1), noise(2*directStep+1, 2), mixed(5<<20, 3),
		noise(2<<20-headerSize-32*entrySize, 4), // the file ends with a whole page
	} {
		var files [2][]byte
		for j, s := range []*Store{direct, cached} {
			_, err := s.PutPieces(t.Context(), id(i), slices.Collect(slices.Chunk(data, FrameSize)))
			must(t, err)
			wantChunk(t, s, id(i), data)
			files[j], err = os.ReadFile(s.disks[0].path(id(i)))
			must(t, err)
		}
		if !bytes.Equal(files[0], files[1]) {
			t.Errorf("the files of a chunk of %d bytes differ", len(data))
		}
	}
	f, err := vfs.OS().OpenFile("probe", filepath.Join(t.TempDir(), "probe"), os.O_CREATE|os.O_WRONLY, 0o600)
	must(t, err)
	defer f.Close()
	if err := setDirect(f, true); err != nil {
		need.Skip(t, "the temporary directory takes no direct writes, so none were compared: %v", err)
	}
	if n := direct.direct.lent.Load(); n != 0 {
		t.Errorf("%d buffers were not returned", n)
	}
}
