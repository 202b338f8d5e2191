package meta

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/dgraph-io/badger/v4/fb"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// indexDamages change an index in place.
func indexDamages() map[string]func(index []byte) {
	return map[string]func([]byte){
		"zeroed filter": func(index []byte) {
			filter := fb.GetRootAsTableIndex(index, 0).BloomFilterBytes()
			clear(filter[:len(filter)-1]) // the last byte is the number of hashes
		},
		"wrong first keys": func(index []byte) {
			var block fb.BlockOffset
			for i, root := 0, fb.GetRootAsTableIndex(index, 0); i < root.OffsetsLength(); i++ {
				root.Offsets(&block, i)
				clear(block.KeyBytes())
			}
		},
		"all zeros": func(index []byte) { clear(index) }, // fails an assertion of Badger's
	}
}

// damageIndexes damages the index of each table in dir, and returns how many there are.
func damageIndexes(t *testing.T, dir string, damage func(index []byte)) int {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, dataName, "*.sst"))
	must(t, err)
	for _, name := range names {
		data, err := os.ReadFile(name)
		must(t, err)
		index, start, err := readIndex(bytes.NewReader(data), int64(len(data)))
		must(t, err)
		damage(index)
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		must(t, err)
		_, err = f.WriteAt(index, start)
		must(t, errors.Join(err, f.Close()))
	}
	return len(names)
}

// wantAllKeys reads each of the keys that fill has written, and scans them in both directions.
func wantAllKeys(t *testing.T, db *DB, keys int) {
	t.Helper()
	for i := 1; i <= keys; i++ {
		v := db.Partition(partitionOf(i)).View()
		if _, found, err := v.Get(fmt.Appendf(nil, "k%08d", i)); err != nil || !found {
			t.Fatalf("key %d: found: %t, error: %v", i, found, err)
		}
		must(t, v.Close())
	}
	for _, reverse := range []bool{false, true} {
		if n, err := countKeys(db.Partition(1), reverse); err != nil || n != keys/recoveryPartitions {
			t.Fatalf("a scan (reverse: %t) returns %d of %d keys, and %v", reverse, n, keys/recoveryPartitions, err)
		}
	}
}

func TestDamagedIndexChangesNoResult(t *testing.T) {
	const keys = 2_000
	origins := map[string]func(t *testing.T, db *DB, dir string) *DB{
		"flushed": func(t *testing.T, db *DB, _ string) *DB {
			must(t, db.Flush(t.Context()))
			return db
		},
		"compacted": func(t *testing.T, db *DB, _ string) *DB {
			must(t, errors.Join(db.Flush(t.Context()), db.Compact(t.Context(), func(int64) error { return nil })))
			return db
		},
		"opened": func(t *testing.T, db *DB, dir string) *DB {
			must(t, db.Close())
			return open(t, small(dir))
		},
	}
	for origin, makeTables := range origins {
		for kind, damage := range indexDamages() {
			t.Run(origin+"/"+kind, func(t *testing.T) {
				dir := t.TempDir()
				db := open(t, small(dir))
				must(t, fill(db, keys))
				db = makeTables(t, db, dir)
				wantAllKeys(t, db, keys)
				if damageIndexes(t, dir, damage) == 0 {
					t.Fatal("the database has no table")
				}
				wantAllKeys(t, db, keys)

				if err := db.Verify(t.Context()); !errors.Is(err, ErrDamaged) {
					t.Errorf("the scrub returns %v", err)
				}
				wantAllKeys(t, db, keys) // while the node heals
			})
		}
	}
}

func TestIndexThatIsDamagedBeforeItsFirstReadFailsReads(t *testing.T) {
	for kind, damage := range indexDamages() {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			db := open(t, small(dir))
			must(t, errors.Join(fill(db, 100), db.Flush(t.Context())))
			damageIndexes(t, dir, damage)
			v := db.Partition(partitionOf(1)).View()
			defer v.Close()
			if _, found, err := v.Get([]byte("k00000001")); !object.IsKind(err, object.KindCorrupt) {
				t.Errorf("found: %t, error: %v", found, err)
			}
			if n, err := countKeys(db.Partition(1), true); !object.IsKind(err, object.KindCorrupt) {
				t.Errorf("a scan returns %d keys, and %v", n, err)
			}
		})
	}
}

func TestCheckFilesFindsALostTable(t *testing.T) {
	for name, lose := range map[string]func(string) error{"removed": os.Remove, "truncated": func(name string) error { return os.Truncate(name, 10) }} {
		dir := closedStore(t, 7)
		db := open(t, small(dir))
		must(t, db.CheckFiles())
		tables, err := filepath.Glob(filepath.Join(dir, dataName, "*.sst"))
		must(t, errors.Join(err, lose(tables[0])))
		if err := db.CheckFiles(); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: the check returns %v", name, err)
		}
	}
}

func TestDatabaseThatAnEarlierReleaseMisreadIsRefused(t *testing.T) {
	dir := closedStore(t, 7)
	must(t, os.WriteFile(filepath.Join(dir, dataName, misreadName), []byte("a table's index was damaged while in use\n"), 0o600))
	refused(t, dir)
}
