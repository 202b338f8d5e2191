// Package released provides the source and the binary of each released commit, which the
// compatibility tests and the benchmark compare with the working tree.
package released

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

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
		build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-o", dir, "./cmd/bucketdb")
		build.Dir, build.Env = source, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
		return run(build)
	})
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "bucketdb"), nil
}

// cached returns a directory in the user's cache, and has fill populate it if it is missing. The
// directory appears by one rename, so concurrent processes never see a partial one.
func (r Release) cached(name string, fill func(dir string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	parent := filepath.Join(cache, "bucketdb-tests", string(r))
	dir := filepath.Join(parent, name)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", err
	}
	partial, err := os.MkdirTemp(parent, name+".partial-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	if err := fill(partial); err != nil {
		return "", err
	}
	if err := os.Rename(partial, dir); err != nil && !errors.Is(err, fs.ErrExist) { // another process was first
		return "", err
	}
	return dir, nil
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
