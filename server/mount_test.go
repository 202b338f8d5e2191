package server

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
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

// TestMountWithVersions: in a bucket that keeps versions, who has a role in some buckets only reads through a mount, and changes nothing. And nothing
// is left of a file that was removed while it was open when the mount ends right after its close.
func TestMountWithVersions(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f := newFixture(t, Options{RequireAuth: true})
	ana := f.user("ana")
	var hers api.Bucket
	for _, bucket := range []string{"keeps", "hers"} {
		var err error
		hers, err = f.client.CreateBucket(t.Context(), bucket, "admin")
		check(t, err)
		f.grant("ana", bucket, "write")
	}
	_, err := f.client.SetVersioning(t.Context(), "keeps", true)
	check(t, err)
	_, err = f.client.Put(t.Context(), "keeps", "a", strings.NewReader("first"), api.PutOptions{})
	check(t, err)
	c, err := api.NewClient([]string{f.addr}, api.ClientOptions{Authorize: ana.Authorize()})
	check(t, err)
	defer c.Close()
	dir := t.TempDir()
	m, err := fs.Mount(t.Context(), fs.Options{Backend: fs.NewBackend(c), Dir: dir})
	check(t, err)
	defer m.Unmount()

	a := filepath.Join(dir, "keeps", "a")
	change := func() error {
		w, err := os.OpenFile(a, os.O_WRONLY, 0)
		if err == nil {
			_, err = w.WriteString("x")
			err = errors.Join(err, w.Close())
		}
		return err
	}
	for what, err := range map[string]error{"writing": change(), "replacing": os.WriteFile(a, nil, 0o644), "removing": os.Remove(a), "renaming": os.Rename(a, a+"b"),
		"a link": os.Link(a, a+"b"), "a new file": os.WriteFile(a+"b", nil, 0o644), "a mode": os.Chmod(a, 0o600)} {
		if !errors.Is(err, syscall.EACCES) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if got, err := os.ReadFile(a); err != nil || string(got) != "first" {
		t.Errorf("%q, %v", got, err)
	}

	tmp, err := os.Create(filepath.Join(dir, "hers", "tmp"))
	check(t, err)
	check(t, os.Remove(tmp.Name()))
	check(t, tmp.Close())
	check(t, m.Unmount())
	if left, _, err := f.node.ReadDir(t.Context(), object.InodeID(hers.Root), "", 10, false); err != nil || len(left) > 0 {
		t.Errorf("left: %+v, %v", left, err)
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
	refused("writing", os.WriteFile(filepath.Join(lent, "old"), []byte("x"), 0o644), syscall.EACCES)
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
