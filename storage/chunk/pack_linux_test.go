package chunk

import (
	"sync"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestDeleteFreesBlocksAtOnce(t *testing.T) {
	t.Parallel()
	s := openPacked(t, Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}})
	for n := range 3 {
		mustPut(t, s, id(n), noise(maxPacked, int64(n)))
	}
	path, _ := recordOf(t, s, 1)
	var before, after syscall.Stat_t
	must(t, syscall.Stat(path, &before))
	must(t, s.Delete(ctx, id(1)))
	must(t, syscall.Stat(path, &after))
	if !punchHole(s.disks()[0].packs.active.File, 1<<30, blockSize) {
		need.Skip(t, "the temporary directory cannot have holes")
	}
	if freed := (before.Blocks - after.Blocks) * 512; freed < maxPacked {
		t.Errorf("%d bytes were freed", freed)
	}
	wantChunk(t, s, id(0), noise(maxPacked, 0))
	wantChunk(t, s, id(2), noise(maxPacked, 2))
}

// Paged records bypass the page cache, while small ones beside them are written, read and erased in it.
func TestDirectAndCachedRecordsShareAPack(t *testing.T) {
	t.Parallel()
	s := openPacked(t, Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}})
	const writers, each = 4, 12
	content := func(n int) []byte { return noise(n%2*minPaged+n*700+1, int64(n)) }
	var running sync.WaitGroup
	for w := range writers {
		running.Go(func() {
			for n := w * each; n < (w+1)*each; n++ {
				_, err := s.PutPieces(ctx, id(n), framesOf(content(n), -1))
				if err == nil {
					err = s.Verify(ctx, id(n))
				}
				if err == nil && n%3 == 0 {
					err = s.Delete(ctx, id(n))
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	running.Wait()
	dropCache(s.disks()[0].packs.active.File, 0)
	for n := range writers * each {
		if n%3 != 0 {
			wantChunk(t, s, id(n), content(n))
		}
	}
}
