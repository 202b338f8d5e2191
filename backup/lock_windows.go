package backup

import "errors"

// lockForWriting refuses, because Windows can neither lock nor sync a directory.
func (d *Dir) lockForWriting() error {
	return errors.New("a backup cannot be written on Windows: use Linux or macOS")
}

func (d *Dir) unlock() {}
