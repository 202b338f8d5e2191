package meta

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dgraph-io/badger/v4/table"
)

// Badger deletes the tables that its manifest omits. After a crash those are usually unfinished, but a
// manifest that has lost its end looks the same, and only the caller's log can tell the two apart.

const unlistedSuffix = ".unlisted"

// keepUnlisted hides from Badger the tables that are newer than all those in the manifest.
func (d *directory) keepUnlisted() error {
	sizes, err := d.tableSizes()
	if err != nil || len(sizes) == 0 {
		return err
	}
	listed, err := d.listedTables()
	if err != nil {
		return err
	}
	for _, id := range newerThanListed(sizes, listed) {
		name := table.NewFilename(id, d.data())
		if _, err := os.Stat(name + unlistedSuffix); errors.Is(err, fs.ErrNotExist) { // or an earlier start has kept one
			if err := os.Rename(name, name+unlistedSuffix); err != nil {
				return err
			}
		}
	}
	return nil
}

// newerThanListed returns the tables with content that are newer than all the listed ones.
func newerThanListed(sizes map[uint64]int64, listed tableList) (ids []uint64) {
	var newest uint64
	for id := range listed {
		newest = max(newest, id)
	}
	for id, size := range sizes {
		if id > newest && size > 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// DropUnlisted deletes the tables that OpenStores has kept although the manifest omits them, unless there
// is damage. Call it once the partitions have turned out to be complete.
func (s *Stores) DropUnlisted() error {
	if s.Damage() != nil {
		return nil
	}
	dir := s.newest().at.data()
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), unlistedSuffix) {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
