package server

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mount mounts all buckets as somebody, until the test ends.
func (f *fixture) mount(as api.Credentials) (dir string, err error) {
	f.t.Helper()
	c, err := api.NewClient([]string{f.addr}, api.ClientOptions{Authorize: as.Authorize()})
	check(f.t, err)
	f.t.Cleanup(c.Close)
	dir = f.t.TempDir()
	m, err := fs.Mount(f.t.Context(), fs.Options{Backend: fs.NewBackend(c), Dir: dir})
	if err == nil {
		f.t.Cleanup(func() {
			if err := m.Unmount(); err != nil {
				f.t.Error(err)
			}
		})
	}
	return dir, err
}

// A user of one bucket has what only a role on all buckets could have without labels.
func TestMountOfOneVersionedBucket(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
	ana := f.user("ana")
	f.grant("ana", "assets", "write")
	_, err := f.client.SetVersioning(ctx, "assets", true)
	check(t, err)
	put := func(key, text string) object.InodeID {
		o, err := f.client.Put(ctx, "assets", key, strings.NewReader(text), api.PutOptions{})
		check(t, err)
		return object.InodeID(o.Inode)
	}
	put("a", "first")
	accessed, replaced, changed := put("accessed", "text"), put("replaced", "old"), put("changed", "old")
	dir := t.TempDir()
	m, err := fs.Mount(ctx, fs.Options{Backend: fs.NewBackend(clientAt(t, f.addr, api.ClientOptions{Authorize: ana.Authorize()})),
		Bucket: "assets", Dir: dir, Writeback: true, Versions: true, CacheTTL: time.Hour})
	check(t, err)
	t.Cleanup(func() { _ = m.Unmount() })
	has := func(file *os.File, want string) bool {
		got, err := io.ReadAll(io.NewSectionReader(file, 0, 100))
		check(t, err)
		return string(got) == want
	}
	open := func(name string, flag int) *os.File {
		file, err := os.OpenFile(filepath.Join(dir, name), flag, 0o644)
		check(t, err)
		t.Cleanup(func() { _ = file.Close() }) // the process could not exit with it open
		return file
	}

	check(t, os.WriteFile(filepath.Join(dir, "a"), []byte("second"), 0o644))
	versions, err := filepath.Glob(filepath.Join(dir, ".versions", "a", "*"))
	if err != nil || len(versions) != 1 {
		t.Fatalf("the versions are %q: %v", versions, err)
	}
	if got, err := os.ReadFile(versions[0]); err != nil || string(got) != "first" {
		t.Errorf("the earlier version has %q: %v", got, err)
	}

	removed, unnamed := open("removed", os.O_RDWR|os.O_CREATE), open(".", os.O_RDWR|unix.O_TMPFILE)
	check(t, os.Remove(removed.Name()))
	for _, file := range []*os.File{removed, unnamed} {
		_, err := file.WriteString("nameless")
		if check(t, errors.Join(err, file.Sync())); !has(file, "nameless") {
			t.Errorf("%s has lost its content", file.Name())
		}
	}
	check(t, unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", unnamed.Fd()), unix.AT_FDCWD, filepath.Join(dir, "named"), unix.AT_SYMLINK_FOLLOW))

	old, watched, read := open("replaced", os.O_RDONLY), open("changed", os.O_RDONLY), open("accessed", os.O_RDONLY)
	if put("replaced", "new"); !has(old, "old") || !has(watched, "old") || !has(read, "text") {
		t.Errorf("inode %s, or another, has the wrong content", replaced)
	}
	_, _, err = f.client.Write(ctx, changed, 0, strings.NewReader("new"), api.WriteOptions{Size: 3})
	check(t, err)
	eventually(t, "the write is pushed", func() bool { return has(watched, "new") })

	check(t, errors.Join(removed.Close(), unnamed.Close(), old.Close(), watched.Close(), read.Close(), m.Unmount()))
	if n, err := f.node.GetAttr(ctx, accessed); err != nil || n.Atime <= n.Mtime {
		t.Errorf("the read has left %+v: %v", n, err)
	}
	if page, err := f.node.List(ctx, "assets", replication.ListOptions{}); err != nil || len(page.Objects) != 5 {
		t.Errorf("the bucket has %+v: %v", page.Objects, err)
	}
}

// TestMountOfSomeBuckets: who may write in two buckets, read in one, and do nothing in a fourth mounts all that there is, works in it as
// everybody does, and neither gets out of it nor learns of the rest.
func TestMountOfSomeBuckets(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f := newFixture(t, Options{RequireAuth: true})
	ana := f.user("ana")
	if _, err := f.mount(ana); !object.IsKind(err, object.KindPermission) {
		t.Fatalf("a mount without any role: %v", err)
	}
	for bucket, role := range map[string]string{"hers": "write", "also": "write", "lent": "read", "secret": "none"} {
		if _, err := f.client.CreateBucket(t.Context(), bucket, "admin"); err != nil {
			t.Fatal(err)
		}
		f.grant("ana", bucket, role)
	}
	whole, err := f.mount(f.root)
	check(t, err)
	mine, err := f.mount(ana)
	check(t, err)
	hers, lent := filepath.Join(mine, "hers"), filepath.Join(mine, "lent")
	for _, bucket := range []string{"hers", "lent", "secret"} {
		check(t, os.WriteFile(filepath.Join(whole, bucket, "old"), []byte("of root"), 0o644))
	}
	names := func(dir string) (list []string) {
		t.Helper()
		entries, err := os.ReadDir(dir)
		check(t, err)
		for _, e := range entries {
			list = append(list, e.Name())
		}
		return list
	}
	if got := names(mine); !slices.Equal(got, []string{"also", "hers", "lent"}) {
		t.Errorf("she sees the buckets %q", got)
	}
	refused := func(what string, err error, want ...error) {
		t.Helper()
		if !slices.ContainsFunc(want, func(w error) bool { return errors.Is(err, w) }) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	contents := func(path, want string) {
		t.Helper()
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v; want %q", path, got, err, want)
		}
	}
	_, err = os.ReadFile(filepath.Join(mine, "secret", "old"))
	refused("another's bucket", err, syscall.ENOENT)
	refused("a new bucket", os.Mkdir(filepath.Join(mine, "more"), 0o755), syscall.EACCES)

	// What she may only read.
	contents(filepath.Join(lent, "old"), "of root")
	refused("a new file", os.WriteFile(filepath.Join(lent, "new"), nil, 0o644), syscall.EACCES)
	_, err = os.OpenFile(filepath.Join(lent, "old"), os.O_WRONLY|os.O_TRUNC, 0)
	refused("opening for writing", err, syscall.EACCES)
	top, err := os.Open(mine)
	check(t, err)
	check(t, top.Sync()) // nothing was accepted, so nothing is lost
	check(t, top.Close())
	refused("removing", os.Remove(filepath.Join(lent, "old")), syscall.EACCES)
	refused("a link out of it", os.Link(filepath.Join(lent, "old"), filepath.Join(hers, "link")), syscall.EACCES, syscall.EXDEV)
	refused("moving out of it", os.Rename(filepath.Join(lent, "old"), filepath.Join(hers, "moved")), syscall.EACCES, syscall.EXDEV)
	contents(filepath.Join(lent, "old"), "of root")

	// What is hers.
	large := strings.Repeat("by way of a draft", 1<<20)
	check(t, os.WriteFile(filepath.Join(hers, "large"), []byte(large), 0o644))
	if got, err := os.ReadFile(filepath.Join(whole, "hers", "large")); err != nil || string(got) != large {
		t.Errorf("a large file: %d bytes, %v", len(got), err)
	}
	check(t, os.Remove(filepath.Join(hers, "large")))
	a, b := filepath.Join(hers, "dir", "a"), filepath.Join(hers, "dir", "b")
	check(t, os.Mkdir(filepath.Join(hers, "dir"), 0o755))
	check(t, os.WriteFile(a, []byte("first"), 0o644))
	check(t, os.Chmod(a, 0o600))
	check(t, os.Link(a, b))
	check(t, os.Remove(a))
	contents(b, "first")
	check(t, os.Symlink("b", a))
	contents(a, "first")
	check(t, os.Rename(b, filepath.Join(hers, "c")))
	refused("moving to another bucket", os.Rename(filepath.Join(hers, "c"), filepath.Join(mine, "also", "c")), syscall.EXDEV)
	contents(filepath.Join(hers, "old"), "of root")
	check(t, os.WriteFile(filepath.Join(hers, "old"), []byte("of ana"), 0o644))
	contents(filepath.Join(whole, "hers", "old"), "of ana")

	// An open file follows its names, and lives on without one.
	open, err := os.OpenFile(filepath.Join(hers, "c"), os.O_RDWR, 0)
	check(t, err)
	check(t, syscall.Flock(int(open.Fd()), syscall.LOCK_EX))
	write := func(what string, at int64) {
		t.Helper()
		_, err := open.WriteAt([]byte(what), at)
		if err == nil {
			err = open.Sync()
		}
		if err != nil {
			t.Errorf("writing %q: %v", what, err)
		}
	}
	check(t, os.Rename(filepath.Join(hers, "c"), filepath.Join(hers, "dir", "d")))
	write("F", 0)
	check(t, os.Rename(filepath.Join(whole, "hers", "dir", "d"), filepath.Join(whole, "hers", "dir", "e")))
	write("I", 1)
	contents(filepath.Join(whole, "hers", "dir", "e"), "FIrst")
	eventually(t, "she sees the new name", func() bool { _, err := os.Stat(filepath.Join(hers, "dir", "e")); return err == nil })
	check(t, os.WriteFile(filepath.Join(hers, "new"), []byte("another"), 0o644))
	check(t, os.Rename(filepath.Join(hers, "new"), filepath.Join(hers, "dir", "e")))
	write("R", 2)
	contents(filepath.Join(hers, "dir", "e"), "another")
	if got, err := io.ReadAll(open); err != nil || string(got) != "FIRst" {
		t.Errorf("a file that was replaced while it is open has %q, %v", got, err)
	}
	check(t, open.Close())
	check(t, os.RemoveAll(filepath.Join(hers, "dir")))
	tmp, err := os.CreateTemp(hers, "tmp")
	check(t, err)
	check(t, os.Remove(tmp.Name()))
	_, err = tmp.WriteString("gone")
	check(t, err)
	check(t, tmp.Close())
	eventually(t, "nothing is left of what she removed", func() bool { return slices.Equal(names(filepath.Join(whole, "hers")), []string{"old"}) })

	// A directory that she has open goes to another bucket.
	check(t, os.MkdirAll(filepath.Join(hers, "away", "in"), 0o755))
	check(t, os.WriteFile(filepath.Join(hers, "away", "file"), []byte("x"), 0o644))
	dir, err := os.Open(filepath.Join(hers, "away"))
	check(t, err)
	defer dir.Close()
	file, err := os.OpenFile(filepath.Join(hers, "away", "file"), os.O_RDWR, 0)
	check(t, err)
	check(t, os.Rename(filepath.Join(whole, "hers", "away"), filepath.Join(whole, "secret", "away")))
	check(t, os.WriteFile(filepath.Join(whole, "secret", "away", "file"), []byte("secret"), 0o644))
	if list, err := dir.Readdirnames(-1); err == nil {
		t.Errorf("a directory that went away shows %q", list)
	}
	if _, err := file.WriteAt([]byte("x"), 0); err == nil && file.Sync() == nil {
		t.Error("a file that went away takes what is written")
	}
	if err := file.Close(); err == nil {
		t.Error("a close does not say that what was written is lost")
	}
	contents(filepath.Join(whole, "secret", "away", "file"), "secret")

	f.grant("ana", "hers", "none")
	if _, err := os.ReadFile(filepath.Join(hers, "old")); err == nil {
		t.Error("she reads on without a role")
	}
}
