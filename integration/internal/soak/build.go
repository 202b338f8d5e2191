package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/testkit/isolate"
)

// buildTests compiles, into dir, the packages that have full sizes, and lists their tests.
func buildTests(ctx context.Context, dir string) (tests []isolate.Test, err error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	packages, err := packagesWithFullSizes(os.DirFS(root))
	if err != nil {
		return nil, err
	}
	for i, path := range packages {
		test := isolate.Test{Binary: filepath.Join(dir, fmt.Sprintf("%d.test", i)), Dir: filepath.Join(root, path)}
		build := exec.CommandContext(ctx, filepath.Join(root, "scripts/go"), "test", "-c", "-vet=off", "-o", test.Binary)
		build.Dir, build.Env = test.Dir, append(os.Environ(), "TAGS=full")
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build the tests of %s: %w\n%s", path, err, out)
		}
		names, err := isolate.List(ctx, test.Binary, test.Dir, "^Test")
		if err != nil {
			return nil, err
		}
		for _, test.Name = range names {
			tests = append(tests, test)
		}
	}
	return tests, nil
}

var usesFullSize = regexp.MustCompile(`\bneed\.(Size|Full)\b`)

// packagesWithFullSizes are the directories whose tests differ from those of `make test`.
func packagesWithFullSizes(module fs.FS) (dirs []string, err error) {
	err = fs.WalkDir(module, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "data", "mnt"}, path): // `make run` keeps a store and a mount there
			return fs.SkipDir
		case !strings.HasSuffix(path, "_test.go") || slices.Contains(dirs, filepath.Dir(path)):
			return nil
		}
		source, err := fs.ReadFile(module, path)
		if usesFullSize.Match(source) {
			dirs = append(dirs, filepath.Dir(path))
		}
		return err
	})
	return dirs, err
}
