//go:build unix

package backup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fixture is a backup directory whose snapshots have chosen dates.
type fixture struct {
	*testing.T
	*Dir
	head Header // of the next snapshot
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, Dir: &Dir{path: t.TempDir()}, head: Header{Format: flatFormat, Bucket: api.Bucket{Name: "box"}}}
	f.must(f.prepare())
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) at(name string) string { return filepath.Join(f.path, name) }

func (f *fixture) write(path, content string) string {
	f.must(os.MkdirAll(filepath.Dir(path), 0o700))
	f.must(os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (f *fixture) piece(content string) string {
	sum := sha256.Sum256([]byte(content))
	return f.piecePath(sum[:])
}

func day(n int) time.Time { return time.Date(2020, 1, n, 0, 0, 0, 0, time.UTC) }

const futureDay = 99999

// save writes a snapshot of files that contain their names. "!a" means that a could not be read.
func (f *fixture) save(n int, files ...string) string {
	var text strings.Builder
	out := json.NewEncoder(&text)
	f.head.Started = day(n)
	f.must(out.Encode(line{Header: &f.head}))
	for _, name := range files {
		name, missing := strings.CutPrefix(name, "!")
		e := Entry{Path: api.Name(name), Missing: "unreadable"}
		if !missing {
			sum, err := f.keep(strings.NewReader(name), int64(len(name)))
			f.must(err)
			e = Entry{Path: e.Path, Node: api.Inode{Inode: &object.Inode{ID: 1, Type: object.TypeRegular}}, Pieces: []Piece{{Size: int64(len(name)), SHA256: sum}}}
		}
		f.must(out.Encode(line{Entry: &e}))
	}
	sum := sha256.Sum256([]byte(text.String()))
	f.must(out.Encode(line{End: &End{Entries: int64(len(files)), SHA256: sum[:]}}))
	return f.write(f.at(fmt.Sprintf("snapshots/%s/%s.jsonl", f.head.Bucket.Name, day(n).Format(nameFormat))), text.String())
}

func (f *fixture) files() (all []string) {
	f.must(filepath.WalkDir(f.path, func(path string, _ fs.DirEntry, err error) error {
		all = append(all, path)
		return err
	}))
	return all
}

func (f *fixture) forget(ctx context.Context) error {
	_, err := Forget(ctx, f.path, ForgetOptions{Keep: Policy{Last: 1}, Buckets: []string{"box"}})
	return err
}

// removes requires that a dry run removes nothing, and that a run and its repetition remove exactly these files.
func (f *fixture) removes(paths ...string) {
	f.Helper()
	before := f.files()
	_, err := Forget(f.Context(), f.path, ForgetOptions{Keep: Policy{Last: 1}, DryRun: true})
	if err != nil || !slices.Equal(before, f.files()) {
		f.Fatalf("the dry run leaves %q: %v", f.files(), err)
	}
	slices.Sort(paths)
	for range 2 {
		f.must(f.forget(f.Context()))
		after := f.files()
		gone := slices.DeleteFunc(slices.Clone(before), func(p string) bool { return slices.Contains(after, p) })
		if slices.Sort(gone); !slices.Equal(gone, paths) {
			f.Fatalf("removed %q, want %q", gone, paths)
		}
	}
}

func TestForgetKeepsTheLastGoodSnapshot(t *testing.T) {
	for name, newer := range map[string]func(*fixture){
		"recreated":     func(f *fixture) { f.head.Bucket.Root++; f.save(3, "c") },
		"other cluster": func(f *fixture) { f.head.Cluster = "other"; f.save(3, "c") },
		"other bucket":  func(f *fixture) { f.head.Bucket.Name = "other"; f.save(3, "c"); f.save(4, "d") },
		"lacks a file":  func(f *fixture) { f.save(3, "!c") },
		"missing piece": func(f *fixture) { f.save(3, "c"); f.must(os.Remove(f.piece("c"))) },
		"damaged piece": func(f *fixture) { f.save(3, "c"); f.write(f.piece("c"), "x") },
		"future":        func(f *fixture) { f.save(futureDay, "c") },
		"renamed":       func(f *fixture) { f.must(os.Rename(f.save(3, "c"), f.at("snapshots/box/mine.jsonl"))) },
		"interrupted": func(f *fixture) {
			path := f.save(3, "c")
			raw, err := os.ReadFile(path)
			f.must(errors.Join(err, os.Remove(path)))
			f.write(path+unfinished, string(raw[:len(raw)-9]))
			f.write(f.at("snapshots/new/empty.jsonl.partial"), "")
		},
		"foreign files": func(f *fixture) {
			for _, name := range []string{"data/x", "data/ab/abcd", "data/ab/" + strings.Repeat("0", 64), "snapshots/x", "snapshots/box/x", "configurations/x.age"} {
				f.write(f.at(name), "mine")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			old := f.save(1, "a", "shared")
			f.save(2, "b", "shared")
			newer(f)
			f.removes(old, f.piece("a"), f.write(f.at("data/.new-1"), "torn"))
		})
	}
}

func TestForgetExpiresIncompleteSnapshotsButNotALastCopy(t *testing.T) {
	f := newFixture(t)
	f.save(2, "a", "!never")
	f.save(4, "!a", "!never")
	f.removes(f.save(1, "a", "!never"), f.save(3, "!a", "!never"))
}

func TestForgetFollowsSymlinksAndWaitsForAnUnmountedDataDisk(t *testing.T) {
	f := newFixture(t)
	old := f.save(1, "a")
	f.save(2, "b")
	f.must(errors.Join(os.Rename(f.at("data"), f.at("disk1")), os.Mkdir(f.at("data"), 0o700)))
	f.removes()
	f.must(errors.Join(os.Remove(f.at("data")), os.Symlink("disk1", f.at("data"))))
	f.must(errors.Join(os.Rename(f.at("snapshots/box"), f.at("disk2")), os.Symlink("../disk2", f.at("snapshots/box"))))
	f.removes(f.at("disk2/"+filepath.Base(old)), strings.Replace(f.piece("a"), f.at("data"), f.at("disk1"), 1))
}

func TestForgetChangesNothingWhenItCannotBeSafe(t *testing.T) {
	for message, prepare := range map[string]func(*fixture){
		"is damaged":     func(f *fixture) { f.write(f.save(3, "c"), "{") },
		"has format 3":   func(f *fixture) { f.head.Format = format + 1; f.save(3, "c") },
		"jsonl.gz":       func(f *fixture) { f.write(f.at("snapshots/box/x.jsonl.gz"), "compressed") },
		"mount its disk": func(f *fixture) { f.must(os.Remove(f.save(3, "c"))) },
		"no such file":   func(f *fixture) { f.must(os.Symlink("unmounted", f.at("snapshots/other"))) },
		"another backup": func(f *fixture) {
			d, err := Create(f.path)
			f.must(err)
			f.Cleanup(func() { d.Close() })
		},
	} {
		f := newFixture(t)
		f.save(1, "a")
		f.save(2, "b")
		f.head.Bucket.Name = "other"
		prepare(f)
		before := f.files()
		if err := f.forget(t.Context()); err == nil || !strings.Contains(err.Error(), message) || !slices.Equal(before, f.files()) {
			t.Errorf("%s: got %v, and the files %q", message, err, f.files())
		}
	}
}

func TestForgetAndReadersExcludeEachOther(t *testing.T) {
	f := newFixture(t)
	f.save(1, "a")
	var during error
	_, err := f.Check(t.Context(), Options{Moved: func(int64) { during = f.forget(t.Context()) }})
	if err != nil || !object.IsKind(during, object.KindBusy) {
		t.Errorf("forget during a check: %v; the check: %v", during, err)
	}
	lock, err := filelock.Take(f.at(snapshotsDir), os.O_RDONLY)
	f.must(err)
	defer lock.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Restore(ctx, nil, Snapshot{}, "box", Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("a restore did not wait: %v", err)
	}
}

// stopWhen is a context that is canceled once a condition holds.
type stopWhen struct {
	context.Context
	holds func() bool
}

func (c stopWhen) Err() error {
	if c.holds() {
		return context.Canceled
	}
	return nil
}

func TestForgetResumesAfterEveryRemoval(t *testing.T) {
	f := newFixture(t)
	f.save(1, "a", "shared")
	f.save(2, "b", "shared")
	f.save(3, "c", "shared")
	for range 4 { // two snapshots and two pieces
		before := len(f.files())
		if err := f.forget(stopWhen{t.Context(), func() bool { return len(f.files()) < before }}); !errors.Is(err, context.Canceled) {
			t.Fatalf("not interrupted: %v", err)
		}
		if report, err := f.Check(t.Context(), Options{}); err != nil || report.Missing > 0 {
			t.Fatal(report, err)
		}
	}
	f.removes()
}

func TestForgetKeepsTheConfigurationsOfRemainingSnapshots(t *testing.T) {
	f := newFixture(t)
	c := map[int]string{}
	for _, n := range []int{1, 2, 3, 4, 5, futureDay} {
		c[n] = f.write(f.at(fmt.Sprintf("configurations/%s.%x.age", day(n).Format(nameFormat), sha256.Sum256(nil))), "")
	}
	f.write(c[5], "damaged")
	f.save(2)
	f.removes(f.save(1), c[1], c[3])
}

func TestConfigurationIsVerifiedWithoutItsKey(t *testing.T) {
	f := newFixture(t)
	f.save(1)
	var want []string
	for _, sealed := range []string{"one", "two"} {
		name, err := f.SaveConfiguration([]byte(sealed))
		f.must(err)
		want = append(want, name)
		if got, err := f.Configuration(name); err != nil || string(got) != sealed {
			t.Fatalf("read %q: %v", got, err)
		}
	}
	if got, err := f.Configurations(); err != nil || !slices.Equal(got, want) {
		t.Fatalf("listed %q, want %q: %v", got, want, err)
	}
	all, err := f.configurations()
	f.must(err)
	f.write(all[0].path, "eno")
	for name, kind := range map[string]object.Kind{want[0]: object.KindCorrupt, "../extract.py": object.KindNotFound} {
		if _, err := f.Configuration(name); !object.IsKind(err, kind) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if report, err := f.Check(t.Context(), Options{}); err != nil || report.Missing != 1 {
		t.Error(report, err)
	}
}
