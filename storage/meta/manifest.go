package meta

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/storage/object"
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
		return fmt.Errorf("%s: %w", db.dir.manifest(), vfs.ErrRemoved)
	}
	return err
}

// refuseUnlistedTables keeps Badger from deleting the tables of a database without a manifest.
func (d *directory) refuseUnlistedTables() error {
	if _, err := os.Stat(d.manifest()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	entries, err := os.ReadDir(d.data())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".sst" {
			return object.Errorf(object.KindCorrupt,
				"the metadata database has tables, but %s is missing: put it back, or restore this node's metadata from a replica or a backup", d.manifest())
		}
	}
	return err
}
