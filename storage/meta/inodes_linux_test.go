package meta

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Badger would end the process when it starts its next memtable.
func TestCommitsSurviveADiskWithoutInodes(t *testing.T) {
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=256m,nr_inodes=200"); err != nil {
		need.Skip(t, "no tmpfs can be mounted: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	filler := filepath.Join(dir, "filler")
	exhaust := func() {
		for err := os.MkdirAll(filler, 0o700); err == nil; {
			_, err = os.MkdirTemp(filler, "")
		}
	}
	db, applied := open(t, small(dir)), uint64(0)
	fillMemtable := func() {
		for range 30 {
			applied++
			put(t, db.Partition(1), applied, fmt.Sprint(applied), string(make([]byte, 100<<10)))
		}
	}
	exhaust()
	fillMemtable() // with the spares

	exhaust()
	freed := make(chan error, 1)
	go func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for waiting := false; !waiting && t.Context().Err() == nil; <-tick.C {
			db.inodes.mu.Lock()
			waiting = db.inodes.waiting
			db.inodes.mu.Unlock()
		}
		freed <- os.RemoveAll(filler)
	}()
	fillMemtable()
	must(t, <-freed)
	fillMemtable()

	exhaust()
	must(t, db.Close())
	exhaust()
	if _, err := Open(small(dir)); !object.IsKind(err, object.KindNoSpace) {
		t.Fatalf("got %v, want KindNoSpace", err)
	}
	must(t, os.RemoveAll(filler))
	if got := open(t, small(dir)).Partition(1).Applied(); got != applied {
		t.Errorf("%d of %d commits were stored", got, applied)
	}
}
