//go:build unix

package backup

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestMain stands in for 'age --decrypt -i KEY FILE' when extract.py runs it under that name.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "age" {
		os.Exit(m.Run())
	}
	text, _ := os.ReadFile(os.Args[3])
	key, err := ParseKey(text)
	if err == nil {
		if text, err = (&Dir{key: key}).readFile(os.Args[4]); err == nil {
			_, err = os.Stdout.Write(text)
		}
	}
	if err != nil {
		log.Fatal(err)
	}
}

const fixtureKeyFile = "testdata/format2.key"

func fixtureKey(t testing.TB) *Key {
	text, err := os.ReadFile(fixtureKeyFile)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ParseKey(text)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// The fixtures are two backups of one bucket. Their later run saved an older snapshot of it.
func TestBackupsOfFormat2AreStillRead(t *testing.T) {
	for path, key := range map[string]*Key{"testdata/format2": nil, "testdata/format2-encrypted": fixtureKey(t)} {
		d, err := OpenWith(path, DirOptions{Key: key})
		if err != nil {
			t.Fatal(err)
		}
		f := &fixture{T: t, Dir: d}
		defer d.Close()
		if report, err := d.Check(t.Context(), Options{}); err != nil || report.Missing > 0 {
			t.Fatal(report, err)
		}
		list, err := d.Snapshots("")
		if f.must(err); len(list) != 2 || list[1].Bucket != "records" {
			t.Fatal(list)
		}
		var got []string
		for e, err := range d.Entries(t.Context(), list[1], "") {
			f.must(err)
			content, err := io.ReadAll(&pieces{dir: d, list: e.Pieces})
			f.must(err)
			got = append(got, fmt.Sprintf("%s=%s %t %t %t", e.Path, content, e.Noncurrent, e.Marker, e.LegalHold))
		}
		want := []string{"= false false false", "deleted= false true false", "deleted=gone true false false", "dir/= false false false",
			"dir/report=second false false true", "dir/report=first true false false"}
		if !slices.Equal(got, want) {
			t.Errorf("%s has %q", path, got)
		}
	}
}

func TestExtractReadsFormat2WithoutBucketDB(t *testing.T) {
	need.Command(t, "python3")
	f, bin := &fixture{T: t}, t.TempDir()
	self, err := os.Executable()
	f.must(err)
	f.must(os.Symlink(self, filepath.Join(bin, "age")))
	for path, flags := range map[string][]string{"testdata/format2": nil, "testdata/format2-encrypted": {"--key", fixtureKeyFile}} {
		dir := t.TempDir()
		f.must(os.CopyFS(dir, os.DirFS(path)))
		script := f.write(filepath.Join(dir, extractor), string(extractPy))
		cmd := exec.Command("python3", append([]string{script, "--versions", "records", dir + "/out"}, flags...)...)
		cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", path, err, out)
		}
		for pattern, want := range map[string]string{"dir/report": "second", "dir/report@*": "first", "deleted*": "gone"} {
			found, err := filepath.Glob(dir + "/out/" + pattern)
			if f.must(err); len(found) != 1 {
				t.Fatalf("%s: %s matches %q", path, pattern, found)
			}
			if got, _ := os.ReadFile(found[0]); string(got) != want {
				t.Errorf("%s has %q", found[0], got)
			}
		}
	}
}

func TestKeyKnowsTheSizeOfWhatItEncrypts(t *testing.T) {
	key := fixtureKey(t)
	for _, size := range []int{0, 1, 64<<10 - 1, 64 << 10, 64<<10 + 1, 128 << 10, 1<<20 + 5} {
		var stored bytes.Buffer
		if err := key.copy(&stored, bytes.NewReader(make([]byte, size))); err != nil || int64(stored.Len()) != key.storedSize(int64(size)) {
			t.Errorf("%d bytes take %d, not %d: %v", size, stored.Len(), key.storedSize(int64(size)), err)
		}
	}
}

func FuzzParseKey(f *testing.F) {
	text, err := NewKey()
	if err != nil {
		f.Fatal(err)
	}
	for _, seed := range []string{string(text), string(text) + string(text), string(text[:len(text)-3]), "# none\n"} {
		f.Add([]byte(seed))
	}
	secret := string(text[len(text)-40 : len(text)-10])
	f.Fuzz(func(t *testing.T, text []byte) {
		if _, err := ParseKey(text); err != nil && (!object.IsKind(err, object.KindInvalid) || strings.Contains(err.Error(), secret)) {
			t.Error(err)
		}
	})
}

// saveTree writes a snapshot of format 2 with empty files. It is left unfinished unless whole is set.
func (f *fixture) saveTree(n int, whole bool, paths []string) string {
	head := f.head
	head.Format, head.Started = format, day(n)
	w, err := f.newWriter(&head)
	f.must(err)
	for _, path := range paths {
		f.must(w.write(&Entry{Path: api.Name(path), Node: api.Inode{Inode: &object.Inode{ID: 1, Type: object.TypeRegular}}}))
	}
	if !whole {
		f.must(w.sync())
		return w.path + unfinished
	}
	f.must(w.finish())
	return w.path
}

func newTreeFixture(t *testing.T, key *Key) *fixture {
	d, err := CreateWith(t.TempDir(), DirOptions{Key: key, Format: format})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return &fixture{T: t, Dir: d, head: Header{Bucket: api.Bucket{Name: "box"}}}
}

func numbered(count int) (paths []string) {
	for i := range count {
		paths = append(paths, fmt.Sprintf("%06d", i))
	}
	return paths
}

func (f *fixture) paths(path string) (got []string, _ error) {
	_, err := f.scan(f.Context(), path, func(e *Entry) { got = append(got, string(e.Path)) }, nil)
	return got, err
}

func TestSegmentsHoldAnyListAndAreShared(t *testing.T) {
	f := newTreeFixture(t, nil)
	for i, count := range []int{0, 1, 2, 33, 1000, 20_000} {
		want := numbered(count)
		if got, err := f.paths(f.saveTree(i+1, true, want)); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%d entries are read as %d: %v", count, len(got), err)
		}
		if got, err := f.paths(f.saveTree(i+11, false, want)); !object.IsKind(err, object.KindCorrupt) || !slices.Equal(got, want) {
			t.Fatalf("%d entries of an interrupted run are read as %d: %v", count, len(got), err)
		}
	}
	before, at := len(f.files()), testrand.New(t).IntN(20_000)
	f.saveTree(30, true, slices.Delete(numbered(20_000), at, at+1))
	if added := len(f.files()) - before; added > 12 {
		t.Errorf("a list without entry %d adds %d files", at, added)
	}
}

func TestForgetKeepsTheSegmentsOfWhatStays(t *testing.T) {
	for _, key := range []*Key{nil, fixtureKey(t)} {
		f := newTreeFixture(t, key)
		old, kept, interrupted := f.saveTree(1, true, numbered(500)), f.saveTree(2, true, numbered(500)[200:]), f.saveTree(3, false, numbered(900))
		f.must(f.Close())
		report, err := Forget(t.Context(), f.path, ForgetOptions{Keep: Policy{Last: 1}, Buckets: []string{"box"}, Key: key})
		if _, gone := os.Stat(old); err != nil || report.Bytes == 0 || gone == nil {
			t.Fatal(report, err)
		}
		if got, err := f.paths(kept); err != nil || len(got) != 300 {
			t.Errorf("%d entries stay: %v", len(got), err)
		}
		if got, err := f.paths(interrupted); len(got) != 900 {
			t.Errorf("%d entries of the interrupted run stay: %v", len(got), err)
		}
	}
}

func TestForgetKeepsTheNewestStateWhateverItsDate(t *testing.T) {
	f := newFixture(t)
	var paths []string
	for _, n := range []int{10, 11, 12, 2} {
		f.head.Sequence++
		paths = append(paths, f.save(n, "a"))
	}
	f.removes(paths[0], paths[1])
}

func TestForgetKeepsTheLastSnapshotWithHistory(t *testing.T) {
	f := newFixture(t)
	f.head.Bucket.Versioning = "enabled"
	old := f.save(1, "a")
	f.head.History = true
	f.save(2, "a")
	f.head.History = false
	f.save(3, "a")
	f.removes(old)
}

// FuzzSnapshot reads any text as a snapshot's file, and as its segment.
func FuzzSnapshot(f *testing.F) {
	const head = `{"backup":{"format":2}}` + "\n"
	for _, seed := range []string{`{"path":"a","node":{"type":"file","nlink":2}}` + "\n" + `{"path":"b","link":"a"}`, `{"path":"a","marker":true}`,
		`{"segment":{"sha256":"00"}}`, `{"path":"a","missing":"x","pieces":[{"sha256":""}]}`, `{"end":{}}`, "\n\n"} {
		f.Add([]byte(seed))
	}
	d := &Dir{path: f.TempDir()}
	if err := d.prepare(); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		x := &fixture{T: t, Dir: d}
		p, err := d.keepBytes(text)
		x.must(err)
		defer os.Remove(d.piecePath(p.SHA256))
		inSegment := fmt.Sprintf(`{"segment":{"size":%d,"sha256":"%x","first":"","last":"z"}}`+"\n", len(text), sha256.Sum256(text))
		for _, content := range []string{string(text), head + string(text) + "\n", head + inSegment} {
			s := Snapshot{path: x.write(x.at("list"), content)}
			for e, err := range d.Entries(t.Context(), s, "a") {
				if err == nil {
					d.has(e.Pieces)
				} else if kind := object.KindOf(err); kind != object.KindCorrupt && kind != object.KindVersion && kind != object.KindNotFound {
					t.Error(err)
				}
			}
		}
	})
}
