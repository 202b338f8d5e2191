package fs_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// wantReverted checks that a new descriptor learns neither the content nor the end of a file.
func wantReverted(t *testing.T, path string) {
	t.Helper()
	f := openFile(t, path)
	defer f.Close()
	eventually(t, "the kernel to drop the size", func() bool {
		_, err := f.Seek(0, io.SeekEnd)
		return errors.Is(err, syscall.EIO)
	})
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		t.Errorf("stat fails, or shows an empty file, which tar would not read: %v", err)
	}
	_, read := f.ReadAt(make([]byte, 1), 0)
	_, beyond := f.ReadAt(make([]byte, 1), 1<<20)
	_, write := f.WriteString("x")
	for call, err := range map[string]error{"read": read, "a read beyond the end": beyond, "write": write, "fsync": f.Sync()} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("%s of %s: %v, want EIO", call, path, err)
		}
	}
}

func TestFileNeverGoesBackInTimeAfterItsSessionEnds(t *testing.T) {
	dir, cluster, s := mount(t, func(o *fs.Options) { o.WritebackDelay, o.OverwriteDelay = 30*time.Minute, 30*time.Minute })
	path, next := filepath.Join(dir, "table"), openFile(t, filepath.Join(dir, "next"))
	ok(t, errors.Join(os.WriteFile(path, []byte("old"), 0o600), flockNow(openFile(t, filepath.Join(dir, "lock")), unix.LOCK_EX)))
	f := openFile(t, path)
	line(t, f, "new and longer")
	cluster.EndSession(cluster.Session())
	ok(t, flockNow(next, unix.LOCK_EX)) // the mount learns of it
	if f.Close() == nil || s.Sync(t.Context()) == nil {
		t.Error("close, or a sync of the mount, hides the loss")
	}
	wantReverted(t, path)
	ok(t, os.WriteFile(path, []byte("replaced"), 0o600))
	if got, err := os.ReadFile(path); string(got) != "replaced" {
		t.Errorf("the replaced file has %q: %v", got, err)
	}
}

func TestOnlyARefusalThatCloseReturnsLeavesTheFileReadable(t *testing.T) {
	for name, atClose := range map[string]object.Kind{"refused at close": object.KindPermission, "refused later": object.KindUnavailable} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, func(o *fs.Options) { o.OverwriteDelay = 30 * time.Minute })
			path := filepath.Join(dir, "f")
			ok(t, os.WriteFile(path, []byte("old"), 0o600))
			f := openFile(t, path)
			line(t, f, "new")
			if cluster.SetBefore(failing("write", atClose)); f.Close() == nil {
				t.Fatal("close has succeeded")
			}
			cluster.SetBefore(failing("write", object.KindPermission))
			eventually(t, "the mount to drop the change", func() bool { return s.Sync(t.Context()) == nil })
			if cluster.SetBefore(nil); atClose == object.KindUnavailable {
				wantReverted(t, path)
			} else if got, err := os.ReadFile(path); string(got) != "old" {
				t.Errorf("the file has %q: %v", got, err)
			}
		})
	}
}
