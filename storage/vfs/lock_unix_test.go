//go:build unix

package vfs

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
)

func TestClosedLockIsFreeWhileAChildHasItsDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	for range 2 {
		lock, err := OS().Lock("test", name)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(lock.(*filelock.File).Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(inherited)
		if err := lock.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
