package dirsync

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/transfer"
	"github.com/skshohagmiah/bucketdb/server/api"
)

type session struct{ testnode.Node }

func newSession(t *testing.T) session { return session{testnode.New(t)} }

// run syncs, and returns the changes and the messages. adjust runs between Open and Run.
func (s session) run(ctx context.Context, o Options, from, to string, adjust func(*Syncer)) (changes []string, messages string, err error) {
	o.Jobs, o.Report = 2, func(c Change) error {
		changes = append(changes, c.Action+" "+string(c.Path))
		return nil
	}
	syncer, err := Open(ctx, s.Client, from, to, o)
	if err != nil {
		return nil, "", err
	}
	if adjust != nil {
		adjust(syncer)
	}
	var out strings.Builder
	err = syncer.Run(ctx, cli.NewProgress(&out, "sync", true))
	return changes, out.String(), err
}

// sync runs a sync that must succeed, and returns its changes in sorted order.
func (s session) sync(o Options, from, to string) string {
	s.Helper()
	changes, messages, err := s.run(s.Context(), o, from, to, nil)
	if err != nil {
		s.Fatalf("sync %s %s: %v\n%s", from, to, err, messages)
	}
	slices.Sort(changes)
	return strings.Join(changes, ", ")
}

func (s session) changes(want string, o Options, from, to string) {
	s.Helper()
	if got := s.sync(o, from, to); got != want {
		s.Errorf("sync %s %s changed: %s\nwant: %s", from, to, got, want)
	}
}

// fails runs a sync whose error or messages must contain a text.
func (s session) fails(want string, o Options, from, to string, adjust func(*Syncer)) (messages string) {
	s.Helper()
	_, messages, err := s.run(s.Context(), o, from, to, adjust)
	if err == nil || !strings.Contains(messages+err.Error(), want) {
		s.Errorf("sync %s %s: want %q in: %s%v", from, to, want, messages, err)
	}
	return messages
}

// cat returns the contents of objects.
func (s session) cat(bucket string, keys ...string) string {
	s.Helper()
	var out strings.Builder
	for _, key := range keys {
		s.Check(transfer.Fetch(s.Context(), s.Client, remote.Location{Bucket: bucket, Key: key}, &out))
	}
	return out.String()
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

func TestSyncKeepsATreeThroughBuckets(t *testing.T) {
	s, src, dst := newSession(t), t.TempDir(), filepath.Join(t.TempDir(), "new")
	s.Shell(src, `mkdir -p a/b empty private; echo 1 > a/b/deep; echo 2 > "with space"; : > none; echo 3 > "$(printf 'odd\n.')"
		head -c 200000 /dev/urandom > large; echo 4 > tool; chmod 750 tool; chmod 700 private; ln -s a/b link; ln -s /nowhere a/dangling
		touch -d 1960-01-01 none; touch -h -d 2001-01-01 link a`)
	roundTrip := func() {
		t.Helper()
		for _, step := range [][2]string{{src, "bd://box/x/tree"}, {"s3://box/x/tree/", "bd://other/copy"}, {"bd://other/copy", dst}} {
			s.sync(Options{Delete: true}, step[0], step[1])
			s.changes("", Options{Delete: true}, step[0], step[1])
			s.changes("", Options{Checksum: true}, step[0], step[1])
		}
		if got, want := s.snapshot(dst), s.snapshot(src); got != want {
			t.Fatalf("the copy is\n%swant\n%s", got, want)
		}
	}
	roundTrip()
	s.Shell(src, `echo more >> a/b/deep; chmod 700 tool; chmod 711 empty; ln -sfn tool link; rm none; mkdir none; echo 5 > none/in
		rm -r private; echo 6 > private; rm large a/dangling; ln -s a large; echo 7 > a/dangling; rm "with space"`)
	roundTrip()
	s.Shell(src, `rm -r a large none; mkdir large; echo 8 > large/b; ln -s large a`) // large was a link to a
	roundTrip()
}

// A hard link stands in for a filesystem that ignores case: two spellings lead to one file.
func TestSyncKeepsAnotherSpellingOfAWantedFile(t *testing.T) {
	s, dst := newSession(t), t.TempDir()
	s.Put("box", "Readme")
	s.sync(Options{}, "bd://box", dst)
	s.Shell(dst, `ln Readme README; touch readme`)
	s.changes("delete readme", Options{Delete: true}, "bd://box", dst)

	const composed, decomposed = "caf\u00e9", "cafe\u0301"
	s.Put("box", composed)
	s.sync(Options{}, "bd://box", dst)
	s.Shell(dst, "ln "+composed+" "+decomposed)
	s.changes("", Options{Delete: true}, "bd://box", dst)
}

func TestSyncSkipsWhatTheTargetCannotHold(t *testing.T) {
	s, parent := newSession(t), t.TempDir()
	s.Put("box", "../escape", "a//b", "both", "both/in", "good")
	dst := filepath.Join(parent, "dst")
	s.fails("3 of the entries were skipped", Options{}, "bd://box", dst, nil)
	s.Shell(parent, `[ "$(find . -type f | sort | xargs)" = "./dst/both/in ./dst/good" ]; mkfifo dst/pipe`)
	s.fails("FIFO", Options{}, dst, "bd://other/up", nil)
	s.cat("other", "up/good")
	s.Shell(dst, `rm pipe; touch "$(printf '\377')"`)
	s.fails("UTF-8", Options{}, dst, "bd://other/up", nil)

	s.sync(Options{}, "bd://box", "bd://other/odd")
	if got, want := s.cat("other", "odd/../escape", "odd/a//b", "odd/both", "odd/both/in"), "../escapea//bbothboth/in"; got != want {
		t.Errorf("the other bucket has %q, want %q", got, want)
	}
	if got := s.Keys("other"); strings.Count(got, "odd/") != 5 {
		t.Errorf("the copy has keys that the source lacks: %s", got)
	}
	s.changes("", Options{}, "bd://box", "bd://other/odd")
}

func TestSyncSkipsNamesThatWouldOverwriteEachOther(t *testing.T) {
	s, dst := newSession(t), t.TempDir()
	s.Put("box", "README", "Readme", "readme/in", "both", "both/in")
	s.fails("3 of the entries were skipped", Options{}, "bd://box", dst, func(s *Syncer) { s.foldsNames = true }) // as on macOS and Windows
	s.Shell(dst, `[ "$(find . -type f | LC_ALL=C sort | xargs)" = "./README ./both/in" ]`)
}

func TestSyncDeletesNothingIfACopyIsRefused(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, "touch moved z")
	s.Put("box", "original")
	refusing := session{s.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/moved") {
			r.Header.Set("If-Match", "*")
		}
		node.ServeHTTP(w, r)
	})}
	refusing.fails("--delete was not carried out", Options{Delete: true}, dir, "bd://box", nil)
	s.cat("box", "original", "z")
}

func TestSyncDeletesNothingIfItsSourceVanishes(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "from/file")
	s.Shell(dir, "echo kept > file")
	s.fails("disappeared", Options{Delete: true}, "bd://box/from", dir, func(*Syncer) {
		s.Check(s.Client.Delete(t.Context(), "box", "from/file", api.Conditions{}))
	})
	s.Shell(dir, "test -e file")
}

func TestSyncDeletesNothingIfItsSourceIsEmptiedAsItStarts(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Put("box", "file")
	s.Shell(dir, "touch file")
	s.fails("no files to copy", Options{Delete: true}, dir, "bd://box", func(*Syncer) { s.Shell(dir, "rm file") })
	s.cat("box", "file")
}

func TestSyncFailsIfAFileChangesDuringItsUpload(t *testing.T) {
	s, dir := newSession(t), t.TempDir()
	s.Shell(dir, "echo first > busy; echo still > quiet")
	changing := session{s.Through(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "busy") {
			if err := os.Truncate(filepath.Join(dir, "busy"), 100); err != nil {
				t.Error(err)
			}
		}
		node.ServeHTTP(w, r)
	})}
	if messages := changing.fails("busy changed", Options{}, dir, "bd://box", nil); strings.Contains(messages, "quiet") {
		t.Errorf("the sync printed %q", messages)
	}
	s.changes("copy busy", Options{}, dir, "bd://box")
}

func TestTimesAreComparedAsFinelyAsTheyAreStored(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		unit, apart time.Duration
		window      int64
		same        bool
	}{
		{time.Second, 999 * ms, 0, true},
		{time.Second, 1000 * ms, 0, false},
		{1, 500 * ms, 0, false},
		{100, 34, 0, true},
		{100, 134, 0, false},
		{2 * time.Second, 1999 * ms, 0, true},
		{2 * time.Second, -1500 * ms, 0, true},
		{2 * time.Second, 2000 * ms, 0, false},
		{1, 1999 * ms, 1, true},
		{1, 2000 * ms, 1, false},
	} {
		local := filetree.Entry{Modified: time.Unix(1000, 0), TimeUnit: c.unit}
		stored := filetree.Entry{Modified: local.Modified.Add(c.apart)}
		if s := (&Syncer{Options: Options{ModifyWindow: c.window}}); s.sameTime(local, stored) != c.same || s.sameTime(stored, local) != c.same {
			t.Errorf("%+v: the opposite", c)
		}
	}
}
