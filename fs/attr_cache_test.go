package fs_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
)

// costs runs do in new directories until it costs what it should: the beginning of the
// event stream ends what is known, once.
func costs(t *testing.T, dir string, cluster nodeClient, want string, do func(dir string)) {
	t.Helper()
	last := ""
	defer func() {
		if last != want {
			t.Errorf("the last try cost %s", last)
		}
	}()
	eventually(t, "it costs "+want, func() bool {
		cluster.Calls()
		do(filepath.Join(dir, fmt.Sprint(time.Now().UnixNano())))
		calls := cluster.Calls()
		for _, background := range []string{"events", "hold", "release", "accessed"} {
			delete(calls, background)
		}
		last = fmt.Sprint(calls)
		return last == want
	})
}

func TestTreeOperationsSendNoRedundantRequests(t *testing.T) {
	withAndWithoutDelegations(t, testTreeOperationsSendNoRedundantRequests)
}

func testTreeOperationsSendNoRedundantRequests(t *testing.T, delegated bool) {
	// However slow the machine is.
	dir, cluster, s := mount(t, func(o *fs.Options) { o.CacheTTL, o.NoDelegations = time.Hour, !delegated })
	const files = 3
	lookups := " lookup:7" // one for each missing name, and fill has two for a file
	if delegated {
		lookups = ""
	}
	name := func(d string, i int) string { return filepath.Join(d, fmt.Sprint("f", i)) }
	fill := func(d string) {
		ok(t, os.Mkdir(d, 0o755))
		for i := range files {
			if _, err := os.Lstat(name(d, i)); !os.IsNotExist(err) {
				t.Fatalf("a name in a new directory: %v", err)
			}
			ok(t, os.WriteFile(name(d, i), []byte("content"), 0o600))
		}
	}
	costs(t, dir, cluster, "map[create:4"+lookups+" write:3]", fill)
	costs(t, dir, cluster, "map[create:4"+lookups+" unlink:3 write:3]", func(d string) {
		fill(d)
		for i := range files {
			ok(t, syscall.Unlink(name(d, i)))
		}
	})
	// tar looks at each file again when it has read it.
	want := "map[content:3 create:4 lookup:7 open:3 write:3]"
	if delegated { // a delegation also answers the opens
		want = "map[create:4 read:3 write:3]"
	} else if fs.Lacks(s, kernel.KillSuid) { // a kernel that old forgets the mode at a write, and needs it to open
		want = strings.Replace(want, " lookup", " getattr:3 lookup", 1)
	}
	costs(t, dir, cluster, want, func(d string) {
		cluster.HoldEvents(true) // one that overtakes its write's response passes for another client's
		fill(d)
		cluster.HoldEvents(false)
		eventually(t, "the events are heard", cluster.Heard)
		for i := range files {
			f, err := os.Open(name(d, i))
			ok(t, err)
			_, err = io.ReadAll(f)
			ok(t, err)
			info, err := f.Stat()
			ok(t, err)
			if info.Size() != 7 {
				t.Fatalf("%d bytes", info.Size())
			}
			ok(t, f.Close())
		}
	})
}

// Cached attributes reflect local changes at once, and remote ones after their event.
func TestAttributeCacheFollowsChanges(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	eventually(t, "the stream is open", func() bool { return cluster.Calls()["events"] > 0 })
	d := filepath.Join(dir, "d")
	ok(t, os.Mkdir(d, 0o755))
	stat := func(f *os.File) *syscall.Stat_t {
		info, err := f.Stat()
		ok(t, err)
		return info.Sys().(*syscall.Stat_t)
	}
	folder, err := os.Open(d)
	ok(t, err)
	defer folder.Close()
	mtime := stat(folder).Mtim.Nano()
	changed := func(what string, do func() error) {
		t.Helper()
		ok(t, do())
		if now := stat(folder).Mtim.Nano(); now <= mtime {
			t.Errorf("%s: the directory's mtime did not move", what)
		} else {
			mtime = now
		}
	}
	a, b := filepath.Join(d, "a"), filepath.Join(d, "b")
	changed("create", func() error { return os.WriteFile(a, []byte("one"), 0o600) })
	changed("link", func() error { return os.Link(a, b) })
	f, err := os.Open(a)
	ok(t, err)
	defer f.Close()
	if n := stat(f).Nlink; n != 2 {
		t.Errorf("%d links, want 2", n)
	}
	changed("unlink", func() error { return os.Remove(b) })
	if n := stat(f).Nlink; n != 1 {
		t.Errorf("%d links after an unlink, want 1", n)
	}
	changed("rename", func() error { return os.Rename(a, b) })
	changed("mkdir", func() error { return os.Mkdir(a, 0o700) })
	if n := stat(folder).Nlink; n != 3 {
		t.Errorf("%d links of the directory, want 3", n)
	}
	changed("rmdir", func() error { return os.Remove(a) })
	ok(t, os.Chmod(d, 0o750))
	if mode := stat(folder).Mode & 0o777; mode != 0o750 {
		t.Errorf("mode %o after chmod", mode)
	}

	parent, err := cluster.Lookup(t.Context(), root(t, cluster), "d")
	ok(t, err)
	if _, err := os.Stat(a); !os.IsNotExist(err) {
		t.Fatal(err)
	}
	cluster.PutRaw(parent.ID, "a", []byte("others'"))
	eventually(t, "what others make in a new directory is there", func() bool { _, err := os.Stat(a); return err == nil })
	eventually(t, "and its mtime has moved", func() bool { return stat(folder).Mtim.Nano() > mtime })
}
