package meta

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Badger appends to its manifest, which lists the tables, and does not notice if that is removed. The
// next Open would take the database for a new one, and delete every table.

func (d *directory) manifest() string { return filepath.Join(d.data(), badger.ManifestFilename) }

// CheckManifest fails if the database's manifest or directory has been removed, so that no commit can
// become durable any more. It costs one stat.
func (db *DB) CheckManifest() error {
	if db.dir == nil {
		return nil
	}
	_, err := os.Stat(db.dir.manifest()) // Badger replaces it at times, atomically
	if errors.Is(err, fs.ErrNotExist) {
		return db.lines.noteFlaw(fmt.Errorf("%s: %w", db.dir.manifest(), vfs.ErrRemoved))
	}
	return err
}

// tableList is the content of a manifest, by the tables' IDs.
type tableList = map[uint64]badger.TableManifest

// listedTables reads the manifest. Like Badger, it ignores an incomplete last record.
func (d *directory) listedTables() (tableList, error) {
	f, err := os.Open(d.manifest())
	if err != nil {
		return nil, err
	}
	defer f.Close()
	m, _, err := badger.ReplayManifestFile(f, 0, badger.Options{})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.manifest(), err)
	}
	return m.Tables, nil
}

// verifyManifest checks that the manifest of an open database lists its tables.
func (db *DB) verifyManifest() error {
	before, _ := os.Stat(db.dir.manifest())
	tables := db.badger.Tables()
	listed, err := db.dir.listedTables()
	// A compaction takes its tables out of the manifest first, then out of the levels, and then ends.
	compacting := badgerProbe.compacting(db.badger.DB)
	for _, t := range tables {
		if _, ok := listed[t.ID]; err == nil && !ok && !slices.Contains(compacting, t.ID) && db.hasTable(t.ID) {
			err = fmt.Errorf("%s omits table %d", db.dir.manifest(), t.ID)
		}
	}
	if err == nil || isEnvironmental(err) {
		return err
	}
	if after, _ := os.Stat(db.dir.manifest()); before != nil && after != nil && before.Size() != after.Size() {
		return nil // Badger was writing it; the next call decides
	}
	return db.lines.noteFlaw(err)
}
