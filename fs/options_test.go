package fs_test

import (
	"encoding/binary"
	"errors"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

func statOf(t *testing.T, path string) (st unix.Stat_t) {
	t.Helper()
	ok(t, unix.Stat(path, &st))
	return st
}

func TestGenericMountOptions(t *testing.T) {
	need.Root(t)
	dir, cluster, _ := mount(t, func(o *fs.Options) {
		slowWriteback(o)
		o.Sync, o.StrictAtime, o.NoSymfollow, o.Owner, o.Group = true, true, true, new(uint32(1234)), new(uint32(0))
	})
	for name, flags := range map[string]int{"plain": 0, "appended": os.O_APPEND} {
		f, err := os.OpenFile(dir+"/"+name, os.O_CREATE|os.O_WRONLY|flags, 0o644)
		ok(t, err)
		_, err = f.WriteString("data")
		ok(t, err)
		if got := content(t, cluster, name); got != "data" {
			t.Errorf("sync: after a write to %s the cluster has %q", name, got)
		}
		ok(t, f.Close())
	}

	ok(t, os.Chown(dir+"/plain", 7, 8))
	if st := statOf(t, dir+"/plain"); st.Uid != 1234 || st.Gid != 0 {
		t.Errorf("uid and gid: the owner is %d:%d", st.Uid, st.Gid)
	}

	for range 3 {
		before := statOf(t, dir+"/plain").Atim
		_, err := os.ReadFile(dir + "/plain")
		ok(t, err)
		if statOf(t, dir+"/plain").Atim == before {
			t.Error("strictatime: a read left the access time as it was")
		}
	}

	ok(t, os.Symlink("plain", dir+"/link"))
	if _, err := os.Stat(dir + "/link"); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("nosymfollow: %v", err)
	}
}

func TestDotDotHasTheParentsInode(t *testing.T) {
	dir, _, _ := mount(t, nil)
	check := func(sub, parent string) {
		t.Helper()
		d, err := os.Open(dir + sub)
		ok(t, err)
		defer d.Close()
		buf := make([]byte, 4096)
		_, err = unix.Getdents(int(d.Fd()), buf)
		ok(t, err)
		// Struct linux_dirent64: d_reclen at 16, d_name at 19.
		second := buf[binary.NativeEndian.Uint16(buf[16:]):]
		name, got := unix.ByteSliceToString(second[19:]), binary.NativeEndian.Uint64(second)
		if want := statOf(t, dir+parent).Ino; name != ".." || got != want {
			t.Errorf("%s lists %q with inode %d, want .. with %d", sub, name, got, want)
		}
	}
	ok(t, os.MkdirAll(dir+"/a/sub", 0o755))
	ok(t, os.Mkdir(dir+"/b", 0o755))
	check("/", "/")
	check("/a", "/")
	check("/a/sub", "/a")
	ok(t, os.Rename(dir+"/a/sub", dir+"/b/sub"))
	check("/b/sub", "/b")
}
