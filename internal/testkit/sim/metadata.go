package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// DamageMetadata flips a bit in, truncates or removes a table or the manifest of a node that is not
// running. It returns what it did, or "" if there is no such file.
func (d *Disk) DamageMetadata(rnd *rand.Rand) (what string) {
	d.t.Helper()
	files := append(d.metadataFiles("*.sst"), d.metadataFiles("MANIFEST")...)
	if len(files) == 0 {
		return ""
	}
	name := files[rnd.IntN(len(files))]
	data, err := os.ReadFile(name)
	d.must(err)
	kind := rnd.IntN(4)
	if kind == 0 || len(data) == 0 {
		d.must(os.Remove(name))
		return "removed " + name
	}
	at := rnd.IntN(len(data))
	if kind == 1 {
		d.must(os.Truncate(name, int64(at)))
		return fmt.Sprintf("truncated %s to %d bytes", name, at)
	}
	data[at] ^= 1 << rnd.IntN(8)
	d.must(os.WriteFile(name, data, 0o600))
	return fmt.Sprintf("flipped a bit of byte %d in %s", at, name)
}

// RemoveTable removes a metadata table, and returns its name or "". The node may be running: unlike a
// bad block, that cannot leave a compaction held, which only the end of a real process would release.
func (d *Disk) RemoveTable(rnd *rand.Rand) (name string) {
	d.t.Helper()
	tables := d.metadataFiles("*.sst")
	if len(tables) == 0 {
		return ""
	}
	name = tables[rnd.IntN(len(tables))]
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) { // a compaction may have come first
		d.must(err)
	}
	return name
}

func (d *Disk) metadataFiles(pattern string) []string {
	files, err := filepath.Glob(filepath.Join(d.badgerDir(), "badger*", pattern))
	d.must(err)
	return files
}
