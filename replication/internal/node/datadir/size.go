package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// opMeasure labels the calls of MetadataSize.
const opMeasure = vfs.Op("datadir.measure")

// MetadataSize returns the disk space that the metadata store, the WAL and the replicas' files
// take. The metadata path itself is not walked, because storage paths may lie inside it.
func (d *Dir) MetadataSize() (bytes int64, err error) {
	for _, path := range []string{d.metaPath(), d.WALPath(), d.ReplicaPath()} {
		n, err := d.treeSize(path)
		if err != nil {
			return 0, err
		}
		bytes += n
	}
	return bytes, nil
}

// treeSize sums the files below dir. Files may vanish meanwhile.
func (d *Dir) treeSize(dir string) (bytes int64, err error) {
	entries, err := d.FS.ReadDir(opMeasure, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			n, err := d.treeSize(path)
			if err != nil {
				return 0, err
			}
			bytes += n
		} else if info, err := d.FS.Stat(opMeasure, path); err == nil {
			bytes += allocated(info)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
	}
	return bytes, nil
}
