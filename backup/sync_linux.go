package backup

import (
	"fmt"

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
