// Package released provides the source and the binary of each released commit, which the
// compatibility tests and the benchmark compare with the working tree. It also archives the stores
// that releases have written.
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

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/cache"
)

// Release is a commit whose programs and data every later build must support.
type Release string

// The releases. Latest is the base of the upgrade tests and the benchmark.
const (
	First  Release = "c783976c3c81a7ab63b06f1059cd03a1bbb10a1b"
	Second Release = "a035df3e394d7e20e8d20ace42f8e99cb4c65374"
	Third  Release = "57f6719eee88839ad057d317c5fc8a2ca7fc0252"
	Fourth Release = "69b6fa7817d6663ccbafd7296832802d9e3531eb"
	Fifth  Release = "7c48b85f6f073bbc07a0146b5c8634fe7f1124dd"
	Latest         = Fifth
)

// All returns the releases, oldest first.
func All() []Release { return []Release{First, Second, Third, Fourth, Fifth} }

// PublicPackages returns the packages that users may import, relative to the module.
func PublicPackages() []string { return []string{"", "backup", "fs", "server/api", "storage/object"} }

// Name is the release's version number, such as "0.3.0".
func (r Release) Name() string {
	return map[Release]string{First: "0.1.0", Second: "0.2.0", Third: "0.3.0", Fourth: "0.4.0", Fifth: "0.5.0"}[r]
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
		// It inherits GOFLAGS, so that it finds the libraries compiled.
		build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-race=false", "-buildvcs=false", "-ldflags=-s -w", "-o", dir, "./cmd/bucketdb")
		build.Dir, build.Env = source, append(os.Environ(), "CGO_ENABLED=0")
		return run(build)
	})
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "bucketdb"), nil
}

// Prepare builds the binaries of those releases that the cache lacks, and names each in progress. It
// passes over a release that the git history lacks, whose tests are skipped.
func Prepare(ctx context.Context, progress io.Writer, releases ...Release) error {
	for _, r := range releases {
		if _, err := r.Source(ctx); err != nil {
			continue
		}
		if !cache.Has(filepath.Join(string(r), "bin")) {
			fmt.Fprintf(progress, "Building release %s for the tests. This happens once.\n", r.Name())
		}
		if _, err := r.Binary(ctx); err != nil {
			return fmt.Errorf("build release %s: %w", r.Name(), err)
		}
	}
	return nil
}

func (r Release) cached(name string, fill func(dir string) error) (string, error) {
	return cache.Dir(filepath.Join(string(r), name), fill)
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
