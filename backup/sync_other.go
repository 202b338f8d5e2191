//go:build !linux

package backup

import (
	"errors"
	"os"
	"path/filepath"
)

// syncPiece makes a piece and its name durable. Only Linux can sync a whole filesystem later.
func syncPiece(path string) error { return syncEach(path, filepath.Dir(path)) }

// sync makes the directories durable that lead to pieces and snapshots.
func (d *Dir) sync() error {
	snapshots := d.listsDir()
	paths := []string{filepath.Dir(filepath.Clean(d.path)), d.path, filepath.Join(d.path, extractor), filepath.Join(d.path, dataDir), snapshots}
	buckets, err := os.ReadDir(snapshots)
	for _, b := range buckets {
		paths = append(paths, filepath.Join(snapshots, b.Name()))
	}
	return errors.Join(err, syncEach(paths...))
}

// syncData has nothing to do after syncPiece.
func (d *Dir) syncData() error { return nil }
