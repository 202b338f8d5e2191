package fs_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The kernel releases a file after its close has returned, so the removal may arrive before the data is dropped.
func TestSourceStaysWhenItsCopyIsRefusedAtClose(t *testing.T) {
	for _, kind := range []object.Kind{object.KindQuota, object.KindPermission} {
		dir, cluster, s := mount(t, slowWriteback)
		for i := range 5 {
			source, copied := filepath.Join(dir, fmt.Sprint("source", i)), filepath.Join(dir, fmt.Sprint("copy", i))
			ok(t, os.WriteFile(source, []byte("only"), 0o644))
			cluster.SetBefore(failing("write", kind))
			if os.WriteFile(copied, []byte("only"), 0o644) == nil {
				t.Fatal("the copy is stored")
			}
			if err := os.Remove(source); err == nil {
				t.Fatalf("%v: the source is removed", kind)
			}
			if err := os.Truncate(source, 0); !errors.Is(err, syscall.EIO) {
				t.Fatalf("%v: the truncation of the source returns %v", kind, err)
			}
			ok(t, os.Remove(copied))
			cluster.SetBefore(nil)
			ok(t, os.Remove(source))
		}
		_ = s.Sync(t.Context()) // or the unmount would report the losses
	}
}

func TestLossOfATemporaryFileStopsNothing(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	old := filepath.Join(dir, "old")
	ok(t, os.WriteFile(old, []byte("old"), 0o644))
	f, err := os.Create(filepath.Join(dir, "temporary"))
	ok(t, errors.Join(err, os.Remove(f.Name())))
	line(t, f, "new")
	cluster.SetBefore(failing("write", object.KindQuota))
	if f.Close() == nil {
		t.Fatal("the data is stored")
	}
	ok(t, os.Remove(old))
	cluster.SetBefore(nil)
	_ = s.Sync(t.Context()) // or the unmount would report the loss
}

func TestRemovalMakesSpaceForDataThatWaits(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	old := filepath.Join(dir, "old")
	ok(t, os.WriteFile(old, []byte("old"), 0o644))
	f, _ := openLog(t, dir, cluster, nil, 0)
	line(t, f, "new")
	cluster.SetBefore(failing("write", object.KindQuota))
	second, err := syscall.Dup(int(f.Fd()))
	ok(t, err)
	if err := syscall.Close(second); err != syscall.EDQUOT {
		t.Fatalf("the close of a second descriptor returns %v", err)
	}
	ok(t, os.Remove(old))
	cluster.SetBefore(nil)
	if ok(t, f.Close()); content(t, cluster, "log") != "new" {
		t.Errorf("the file has %q", content(t, cluster, "log"))
	}
}
