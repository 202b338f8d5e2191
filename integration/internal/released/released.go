// Package released provides the source and the binary of each released commit, which the
// compatibility tests and the benchmark compare with the working tree.
package released

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// Release is a commit whose programs and data every later build must support.
type Release string

// The releases. Latest is the base of the upgrade tests and the benchmark.
const (
	First  Release = "c783976c3c81a7ab63b06f1059cd03a1bbb10a1b"
	Second Release = "a035df3e394d7e20e8d20ace42f8e99cb4c65374"
	Third  Release = "57f6719eee88839ad057d317c5fc8a2ca7fc0252"
	Latest         = Third
)

// All returns the releases, oldest first.
func All() []Release { return []Release{First, Second, Third} }

// Name is the release's version number, such as "0.3.0".
func (r Release) Name() string {
	return map[Release]string{First: "0.1.0", Second: "0.2.0", Third: "0.3.0"}[r]
}

// Before reports whether r is older than other.
func (r Release) Before(other Release) bool {
	return slices.Index(All(), r) < slices.Index(All(), other)
}

// Source returns a directory with the release's files, taken from the git history of the module
// that contains the working directory. The directory is cached and shared: do not write to it.
func (r Release) Source(ctx context.Context) (string, error) {
	return r.cached("source", func(dir string) error {
		root, err := harness.Root()
		if err != nil {
			return err
		}
		var stderr bytes.Buffer
		git := exec.CommandContext(ctx, "git", "-c", "safe.directory=*", "-C", root, "archive", string(r))
		git.Stderr = &stderr
		archive, err := git.Output()
		if err != nil {
			return fmt.Errorf("read release %s from the git history (a shallow clone needs `git fetch --unshallow`): %w\n%s",
				r.Name(), err, &stderr)
		}
		tar := exec.CommandContext(ctx, "tar", "-x", "-C", dir)
		tar.Stdin = bytes.NewReader(archive)
		return run(tar)
	})
}

// Binary returns the path of bucketdb built from Source. It is cached and shared.
func (r Release) Binary(ctx context.Context) (string, error) {
	dir, err := r.cached("bin", func(dir string) error {
		source, err := r.Source(ctx)
		if err != nil {
			return err
		}
		build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", dir, "./cmd/bucketdb")
		build.Dir, build.Env = source, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
		return run(build)
	})
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "bucketdb"), nil
}

// Prepare builds the binaries that the tests need and the cache lacks, and names each in progress.
// With short that is only Latest. It passes over a release that the git history lacks, whose tests
// are skipped.
func Prepare(ctx context.Context, progress io.Writer, short bool) error {
	for _, r := range All() {
		if short && r != Latest {
			continue
		}
		if _, err := r.Source(ctx); err != nil {
			continue
		}
		if dir, err := r.cacheDir("bin"); err != nil || !exists(dir) {
			fmt.Fprintf(progress, "Building release %s for the tests. This happens once.\n", r.Name())
		}
		if _, err := r.Binary(ctx); err != nil {
			return fmt.Errorf("build release %s: %w", r.Name(), err)
		}
	}
	return nil
}

func (r Release) cacheDir(name string) (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "bucketdb-tests", string(r), name), err
}

// cached returns a directory in the user's cache, and has fill populate it if it is missing. One
// caller fills it while those of all processes wait. It appears by one rename, so an interrupted
// fill leaves none.
func (r Release) cached(name string, fill func(dir string) error) (string, error) {
	dir, err := r.cacheDir(name)
	if err != nil || exists(dir) {
		return dir, err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if exists(dir) {
		return dir, nil
	}
	partial, err := os.MkdirTemp(filepath.Dir(dir), name+".partial-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	if err := fill(partial); err != nil {
		return "", err
	}
	return dir, os.Rename(partial, dir)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
