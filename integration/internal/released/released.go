// Package released provides the source and the binary of the released commit, which the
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

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// Commit is the release whose programs and data every later build must support.
const Commit = "c783976c3c81a7ab63b06f1059cd03a1bbb10a1b"

// Name is the short form of Commit, for messages and tables.
var Name = Commit[:7]

// Source returns a directory with the files of Commit, taken from the git history of the module
// that contains the working directory. The directory is cached and shared: do not write to it.
func Source(ctx context.Context) (string, error) {
	return cached("source", func(dir string) error {
		root, err := harness.Root()
		if err != nil {
			return err
		}
		var stderr bytes.Buffer
		git := exec.CommandContext(ctx, "git", "-c", "safe.directory=*", "-C", root, "archive", Commit)
		git.Stderr = &stderr
		archive, err := git.Output()
		if err != nil {
			return fmt.Errorf("read commit %s from the git history (a shallow clone needs `git fetch --unshallow`): %w\n%s",
				Name, err, &stderr)
		}
		tar := exec.CommandContext(ctx, "tar", "-x", "-C", dir)
		tar.Stdin = bytes.NewReader(archive)
		return run(tar)
	})
}

// Binary returns the path of bucketdb built from Source. It is cached and shared.
func Binary(ctx context.Context) (string, error) {
	dir, err := cached("bin", func(dir string) error {
		source, err := Source(ctx)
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
func cached(name string, fill func(dir string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	parent := filepath.Join(cache, "bucketdb-tests", Commit)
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
