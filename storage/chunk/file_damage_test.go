package chunk

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Whichever file of a node's only disk is damaged, the disk stays writable, and each chunk is intact
// or reported in a way that makes repair store it again.
func TestDamageToAnyFileIsRepairable(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"chunks/*/*/*", "packs/*", "index/MANIFEST", "index/run-*", "index/deleted-*", "journal.0"} {
		for _, how := range []string{"flip-first", "flip-middle", "halve", "empty", "remove"} {
			for _, running := range []bool{true, false} {
				t.Run(fmt.Sprint(pattern, " ", how, " ", running), func(t *testing.T) { damageAndRepair(t, pattern, how, running) })
			}
		}
	}
}

func damageAndRepair(t *testing.T, pattern, how string, running bool) {
	const chunks = 10
	disk := vfs.NewPowerCut()
	s := openStore(t, Options{FS: disk})
	mustPut(t, s, id(0), small(0))
	s.EnablePacks()
	for n := 1; n <= chunks; n++ {
		mustPut(t, s, id(n), small(n))
	}
	checkpoint(s)
	must(t, s.Delete(ctx, id(chunks)))
	if pattern == "journal.0" {
		must(t, vfs.WriteBytes(disk, "edit", "/disk/journal.0", 0o644, segmentOf(t, small(0))))
	}
	if !running {
		disk = disk.Crash(nil)
	}
	damageFile(t, disk, findFile(t, disk, "/disk", "/disk/"+pattern), how)
	if !running {
		s = openPacked(t, Options{FS: disk})
	}
	mustPut(t, s, id(chunks+1), small(chunks+1))
	for n := range chunks {
		if err := s.Verify(ctx, id(n)); object.IsKind(err, object.KindCorrupt) || object.IsKind(err, object.KindNotFound) {
			mustPut(t, s, id(n), small(n))
		}
	}
	for _, s := range []*Store{s, openPacked(t, Options{FS: disk.Clone().Crash(nil)})} {
		must(t, s.Failure("/disk"))
		must(t, s.Refusal("/disk"))
		for n := range chunks + 2 {
			if n != chunks {
				wantChunk(t, s, id(n), small(n))
			}
		}
	}
}

// findFile returns the first path below dir that matches pattern, or "".
func findFile(t *testing.T, disk vfs.FS, dir, pattern string) string {
	list, err := disk.ReadDir("ls", dir)
	must(t, err)
	for _, e := range list {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			path = findFile(t, disk, path, pattern)
		}
		if ok, _ := filepath.Match(pattern, path); ok {
			return path
		}
	}
	return ""
}

func damageFile(t *testing.T, disk vfs.FS, path, how string) {
	f, err := disk.OpenFile("edit", path, os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	info, err := f.Stat()
	must(t, err)
	at := map[string]int64{"flip-middle": info.Size() / 2, "halve": info.Size() / 2}[how]
	switch how {
	case "remove":
		must(t, disk.Remove("edit", path))
	case "halve", "empty":
		must(t, f.Truncate("edit", at))
	default:
		b := []byte{0}
		_, err = f.ReadAt(b, at)
		must(t, err)
		_, err = f.WriteAt([]byte{b[0] ^ 1}, at)
		must(t, err)
	}
	must(t, f.Sync("edit"))
	must(t, disk.SyncDir("edit", filepath.Dir(path)))
}
