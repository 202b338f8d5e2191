package chunk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Size follows puts, deletions and quarantines, and Measure finds what the store did not see.
func TestSizeMatchesTheChunkFiles(t *testing.T) {
	t.Parallel()
	dirs := []string{t.TempDir(), t.TempDir()}
	s := openStore(t, Options{FS: vfs.OS(), Dirs: dirs, Compression: Zstd})
	var someFile string
	check := func(s *Store, when string) {
		t.Helper()
		var want int64
		for _, dir := range dirs {
			must(t, filepath.WalkDir(filepath.Join(dir, "chunks"), func(path string, e fs.DirEntry, err error) error {
				if err != nil || e.IsDir() {
					return err
				}
				info, err := e.Info()
				if err == nil {
					want, someFile = want+info.Size(), path
				}
				return err
			}))
		}
		for _, d := range s.disks() {
			records, err := d.packs.list(object.ChunkID{}, 100)
			must(t, err)
			for _, e := range records {
				want += e.span()
			}
		}
		if got, known := s.Size(); !known || got != want || want == 0 {
			t.Errorf("%s: Size is %d, %t; the files have %d bytes", when, got, known, want)
		}
	}
	put := func(from, to int) {
		for n := from; n < to; n++ {
			_, err := s.Put(ctx, id(n), mixed(1000+n*20_000, int64(n)))
			must(t, err)
		}
	}
	put(0, 4)
	if _, known := s.Size(); known {
		t.Error("the size is known before it was measured")
	}
	must(t, s.Measure(ctx))
	check(s, "after Measure")
	put(2, 6)
	s.EnablePacks()
	put(6, 9)
	check(s, "after new and repeated puts")
	must(t, s.Delete(ctx, id(1)))
	must(t, s.Delete(ctx, id(1)))
	must(t, s.Delete(ctx, id(7)))
	must(t, s.Quarantine(ctx, id(2), errors.New("test")))
	check(s, "after deletions")
	must(t, os.Remove(someFile))
	must(t, s.Measure(ctx))
	check(s, "after a file was lost")
}
