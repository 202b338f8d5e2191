package released

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
)

func TestReleasesMatchTheFormatTable(t *testing.T) {
	if all := All(); all[len(all)-1] != Latest || Latest.Name() != formats.PreviousRelease {
		t.Errorf("the latest of %v is %s, but this build follows %s", all, Latest.Name(), formats.PreviousRelease)
	}
	known := map[string]bool{formats.Release: true}
	for _, r := range All() {
		known[r.Name()] = true
	}
	for _, f := range formats.Features() {
		if !known[f.Release()] {
			t.Errorf("%s came with release %s, which no gate tests", f, f.Release())
		}
	}
}

func TestConcurrentCallersFillTheCacheOnce(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	failure := errors.New("interrupted")
	if _, err := Latest.cached("bin", func(string) error { return failure }); !errors.Is(err, failure) {
		t.Fatalf("a failed fill returns %v", err)
	}
	const count = 8
	var fills atomic.Int32
	var begun, callers sync.WaitGroup
	begun.Add(count)
	for range count {
		callers.Go(func() {
			begun.Done()
			dir, err := Latest.cached("bin", func(dir string) error {
				fills.Add(1)
				begun.Wait()
				return os.WriteFile(filepath.Join(dir, "file"), nil, 0o600)
			})
			if err == nil {
				_, err = os.Stat(filepath.Join(dir, "file"))
			}
			if err != nil {
				t.Errorf("%s is not filled: %v", dir, err)
			}
		})
	}
	if callers.Wait(); fills.Load() != 1 {
		t.Errorf("%d callers have filled the directory", fills.Load())
	}
}

func TestPreparePassesOverAMissingHistory(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("GIT_DIR", t.TempDir())
	var progress bytes.Buffer
	if err := Prepare(t.Context(), &progress, All()...); err != nil || progress.Len() > 0 {
		t.Errorf("got %v and %q", err, &progress)
	}
}
