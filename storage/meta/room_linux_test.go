package meta

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Badger would end the process with SIGBUS.
func TestOpenRefusesAFullDisk(t *testing.T) {
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
		need.Skip(t, "no tmpfs can be mounted: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	o, filler := small(dir), filepath.Join(dir, "filler")
	must(t, open(t, o).Close())
	wantRefused := func(o Options) {
		t.Helper()
		if _, err := Open(o); !object.IsKind(err, object.KindNoSpace) {
			t.Fatalf("got %v, want KindNoSpace", err)
		}
	}

	if os.WriteFile(filler, make([]byte, 8<<20), 0o600) == nil {
		t.Fatal("the disk is not full")
	}
	wantRefused(o)
	must(t, os.Truncate(filler, 7<<20))
	roomy := o
	roomy.RoomBytes = 2 << 20
	wantRefused(roomy)
	if !open(t, o).Clean() {
		t.Error("a refusal made the last stop unclean")
	}
}
