package chunk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestOtherUsersCannotEnterTheDirectoriesWithContent(t *testing.T) {
	for name, earlier := range map[string][]string{"a new disk": nil, "a disk of an earlier release": {"chunks", "packs", "index", "tmp", "quarantine"}} {
		dir := t.TempDir()
		for _, sub := range earlier {
			must(t, os.Mkdir(filepath.Join(dir, sub), 0o755))
		}
		s := openPacked(t, Options{FS: vfs.OS(), Dirs: []string{dir}})
		mustPut(t, s, id(0), text(100, 1))
		mustPut(t, s, id(1), noise(4<<20, 1))
		list, err := os.ReadDir(dir)
		must(t, err)
		for _, entry := range list {
			info, err := entry.Info()
			must(t, err)
			if info.IsDir() && info.Mode().Perm() != 0o700 {
				t.Errorf("%s: %s has mode %v", name, entry.Name(), info.Mode())
			}
		}
	}
}
