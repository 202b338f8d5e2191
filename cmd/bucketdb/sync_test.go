package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// session runs commands against one node, which has the buckets "box" and "other".
type session struct{ testnode.Node }

func newSession(t *testing.T) session { return session{testnode.New(t)} }

func (s session) through(handle func(w http.ResponseWriter, r *http.Request, node http.Handler)) session {
	return session{s.Through(handle)}
}

func (s session) run(args ...string) (code int, out, errs string) {
	var o, e bytes.Buffer
	if args[0] != "backup" || args[1] == "create" || args[1] == "restore" { // the others need no cluster
		args = append(args, "--endpoint", s.Addr)
	}
	code = run(s.Context(), args, streams{out: &o, err: &e}, noEnv)
	return code, o.String(), e.String()
}

func (s session) ok(args ...string) string {
	s.Helper()
	code, out, errs := s.run(args...)
	if code != exitOK {
		s.Fatalf("%q: exit code %d: %s", args, code, errs)
	}
	return out
}

func (s session) fails(code int, says string, args ...string) {
	s.Helper()
	if got, _, errs := s.run(args...); got != code || !strings.Contains(errs, says) {
		s.Errorf("%q: exit code %d, want %d and %q in: %s", args, got, code, says, errs)
	}
}

// changes runs a sync, and checks what it says that it changed, in any order.
func (s session) changes(want string, args ...string) {
	s.Helper()
	var lines []string
	for line := range strings.Lines(s.ok(append([]string{"sync", "-v"}, args...)...)) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	if slices.Sort(lines); strings.Join(lines, ", ") != want {
		s.Errorf("sync %q changed: %s\nwant: %s", args, strings.Join(lines, ", "), want)
	}
}

// snapshot describes everything that sync keeps of a local tree.
func (s session) snapshot(root string) string {
	s.Helper()
	var b strings.Builder
	err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		target, _ := os.Readlink(path)
		var content []byte
		if info.Mode().IsRegular() {
			content, err = os.ReadFile(path)
		}
		fmt.Fprintf(&b, "%q %v %d %q %q\n", strings.TrimPrefix(path, root), info.Mode(), info.ModTime().UnixNano(), target, content)
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return b.String()
}

func TestSyncChangesOnlyWhatDiffers(t *testing.T) {
	s, src := newSession(t), t.TempDir()
	s.Shell(src, `mkdir d; echo 1 > d/f; echo 2 > g; ln -s g link; touch -d 2020-01-01 g`)
	const all = "copy d/f, copy g, mkdir d/, symlink link"
	s.changes(all, "--dry-run", src, "bd://box")
	if out := s.ok("ls", "-r", "box"); out != "" {
		t.Fatalf("a dry run wrote:\n%s", out)
	}
	s.changes(all, src, "bd://box")
	if page, err := s.Client.List(t.Context(), "box", api.ListOptions{Prefix: "g"}); err != nil || page.Objects[0].Mode == 0 {
		t.Errorf("without the mode in a listing, each file costs a request: %+v, %v", page, err)
	}

	s.Shell(src, `echo 3 > g; touch -d 2020-01-01 g; chmod 600 d/f`)
	s.changes("attributes d/f", src, "bd://box")
	s.changes("copy g", "--checksum", src, "bd://box")
	s.Shell(src, `touch g`)
	s.changes("attributes g", "--checksum", src, "bd://box")
	s.Shell(src, `echo 44 > g`)
	if got, want := s.ok("sync", "--json", src, "bd://box"), `{"action":"copy","path":"g","bytes":3}`+"\n"; got != want {
		t.Errorf("the JSON is %s, want %s", got, want)
	}
}

func TestSyncDeletesOnlyWhatItMay(t *testing.T) {
	s, src := newSession(t), t.TempDir()
	s.Shell(src, `mkdir build sub sub/build; touch build/o sub/build/o sub/a.tmp kept clash`)
	s.Put("box", "t/old/x", "t/old/y.tmp", "t/gone/z", "t/My Files/doc", "t/clash/in", "t2/beside")
	exclude := []string{"--exclude", "*.tmp", "--exclude", "/build/", "--exclude", "My Files"}
	s.fails(exitFailure, "only --delete replaces", append([]string{"sync", src, "bd://box/t"}, exclude...)...)
	const deleted = "copy clash, delete clash/, delete clash/in, delete gone/, delete gone/z, delete old/x"
	s.changes(deleted, append(exclude, "--delete", "-n", src, "bd://box/t")...)
	s.changes(deleted, append(exclude, "--delete", src, "bd://box/t")...)
	const left = "bd://box/t/My Files/doc\nbd://box/t/clash\nbd://box/t/kept\nbd://box/t/old/y.tmp\nbd://box/t/sub/build/o\nbd://box/t2/beside\n"
	if got := s.ok("find", "box", "--type", "f"); got != left {
		t.Errorf("the bucket has\n%swant\n%s", got, left)
	}

	before := s.snapshot(src)
	s.fails(exitFailure, "no such directory", "sync", "--delete", "bd://box/typo", src)
	s.fails(exitFailure, "no such directory", "sync", "--delete", filepath.Join(src, "typo"), "bd://box")
	s.fails(exitFailure, "nobucket", "sync", "--delete", "bd://nobucket", src)
	s.fails(exitFailure, "not a directory", "sync", "--delete", "bd://box/t/kept", src)
	s.fails(exitUsage, "empty", "sync", "--delete", "", "bd://box")
	s.fails(exitUsage, "overlap", "sync", "--delete", "bd://box/t", "bd://box")
	s.fails(exitUsage, "neither", "sync", src, t.TempDir())
	s.fails(exitUsage, "not a valid pattern", "sync", "--exclude", "[", src, "bd://box")
	if s.snapshot(src) != before || s.ok("find", "box", "--type", "f") != left {
		t.Error("a sync that was refused changed something")
	}
}

func TestSyncDeleteRefusesASourceWithoutFiles(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p empty dirs/a/b excluded/d deep/a/b copy; touch excluded/d/x.tmp deep/a/b/f copy/kept`)
	s.Put("box", "copy/kept", "empty/", "dirs/a/b/", "excluded/d/x.tmp")
	pairs := [][2]string{{"bd://other", "bd://box/copy"}, {"bd://other", dir + "/copy"}}
	for _, name := range []string{"empty", "dirs", "excluded"} {
		pairs = append(pairs, [2]string{dir + "/" + name, "bd://box/copy"}, [2]string{"bd://box/" + name, "bd://box/copy"}, [2]string{"bd://box/" + name, dir + "/copy"})
	}
	keys, files := s.Keys("box"), s.snapshot(dir)
	for _, pair := range pairs {
		for _, flag := range []string{"--quiet", "--dry-run", "--max-delete=9"} {
			s.fails(exitFailure, "--allow-empty-source", "sync", "--delete", "--exclude=*.tmp", flag, pair[0], pair[1])
		}
	}
	if s.Keys("box") != keys || s.snapshot(dir) != files {
		t.Error("a sync that was refused changed something")
	}
	s.changes("copy a/b/f, delete kept, mkdir ./, mkdir a/, mkdir a/b/", "--delete", dir+"/deep", "bd://box/copy")
	s.changes("delete kept", "--delete", "--allow-empty-source", "bd://other", dir+"/copy")
}

func TestSyncDeleteRefusesASourceOfSymlinks(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir d; ln -s /not/mounted latest`)
	s.Put("box", "d/kept")
	s.fails(exitFailure, "--allow-empty-source", "sync", "--delete", dir, "bd://box")
}

func TestSyncDeleteAcceptsAnEmptySourceIfNothingWouldGo(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, `mkdir -p src/d`)
	s.Put("box", "cache/x.tmp")
	for range 2 {
		s.ok("sync", "--delete", "bd://other", dir+"/new")
		s.ok("sync", "--delete", "--exclude=*.tmp", dir+"/src", "bd://box")
	}
}

func TestSyncKeepsCheckpointsInTheUsersCache(t *testing.T) {
	dir := t.TempDir()
	for variable, want := range map[string]string{"XDG_CACHE_HOME": "bucketdb/sync", localfs.HomeVariable: ".cache/bucketdb/sync"} {
		a := app{env: envOf(map[string]string{variable: dir})}
		if got := userFile(a.env, "cache", "sync"); got != filepath.Join(dir, want) {
			t.Errorf("with %s: %s", variable, got)
		}
	}
}
