package backup

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// syncPiece leaves the work to sync.
func syncPiece(string) error { return nil }

// sync makes everything durable that was written.
func (d *Dir) sync() error {
	if err := unix.Syncfs(int(d.root.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", d.path, err)
	}
	return nil
}

// syncData makes all pieces durable, even if they are on another disk than the directory.
func (d *Dir) syncData() error {
	f, err := os.Open(filepath.Join(d.path, dataDir))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Syncfs(int(f.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", f.Name(), err)
	}
	return nil
}
