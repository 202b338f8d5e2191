package chunk

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestPutAvoidsAPackThatWasRemoved(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(path string) error{
		"removed": os.Remove,
		"moved":   func(path string) error { return os.Rename(path, filepath.Join(t.TempDir(), "pack")) },
		"replaced": func(path string) error {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			return vfs.WriteBytes(vfs.OS(), "copy", path, 0o644, b)
		},
	} {
		t.Run(name, func(t *testing.T) {
			reports := 0
			o := Options{FS: vfs.OS(), Dirs: []string{t.TempDir()}, OnPackRemoved: func() { reports++ }}
			s := openPacked(t, o)
			mustPut(t, s, id(1), small(1))
			path, _ := recordOf(t, s, 1)
			must(t, lose(path))
			mustPut(t, s, id(2), small(2))
			mustPut(t, s, id(3), small(3))
			if reports != 1 {
				t.Errorf("the pack was reported %d times", reports)
			}
			must(t, s.Close())
			s = openPacked(t, o)
			wantChunk(t, s, id(2), small(2))
			wantChunk(t, s, id(3), small(3))
		})
	}
}

// Without its note, a deletion must not leave a checkpoint that still has the chunk.
func TestDeleteOutlivesRemovedNotes(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 4)
	checkpoint(s)
	must(t, s.Delete(ctx, id(0)))
	d := s.disks()[0]
	must(t, disk.Remove("test", d.indexFile(d.packs.notes.name)))
	must(t, s.Delete(ctx, id(1)))
	must(t, disk.SyncDir("test", d.indexDir()))
	eachCrash(t, disk, func(s *Store) { wantExactly(t, s, 4, func(n int) bool { return n > 1 }) })
}

func TestLastDiskReportsItsRefusal(t *testing.T) {
	t.Parallel()
	dir, faulty := t.TempDir(), vfs.NewFaulty(vfs.OS())
	s := openPacked(t, Options{FS: faulty, Dirs: []string{dir}})
	for i, err := range []error{syscall.EIO, syscall.EPERM, syscall.ENOSPC} {
		faulty.Set(vfs.WriteOp(OpPack), vfs.Rule{Err: err})
		if _, putErr := s.Put(ctx, id(i), small(i)); putErr == nil {
			t.Fatalf("a put succeeds despite %v", err)
		}
		if refusal := s.Refusal(dir); (refusal == nil) != (err == syscall.ENOSPC) {
			t.Errorf("after %v, the refusal is %v", err, refusal)
		}
		faulty.Set(vfs.WriteOp(OpPack), vfs.Rule{})
		mustPut(t, s, id(i), small(i))
		must(t, s.Refusal(dir))
	}
}
