package integration

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/formats"
)

// TestFormatPageMatchesCode compares the newest version of each format in docs/develop/format.md with the
// constant that the page names. Most of the constants are unexported, so it reads their source.
func TestFormatPageMatchesCode(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	check(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "develop", "format.md"))
	check(t, err)

	type constant struct{ pkg, name string }
	newest := map[constant]int{}
	rows := regexp.MustCompile("(?m)^\\|[^|]+\\| (\\d+) \\|.*`(\\w+)\\.(\\w+)` \\|$")
	for _, row := range rows.FindAllStringSubmatch(string(page), -1) {
		version, err := strconv.Atoi(row[1])
		check(t, err)
		c := constant{row[2], row[3]}
		newest[c] = max(newest[c], version)
	}
	if len(newest) < 14 {
		t.Fatalf("found only these formats in the page: %v", newest)
	}

	sources := packageSources(t, root)
	for c, want := range newest {
		// The value is a number, or a magic string whose last byte is the version.
		declaration := regexp.MustCompile(`(?m)^(?:const |\t)` + c.name + ` += (?:"\w+\\x0)?(\d+)`)
		if match := declaration.FindStringSubmatch(sources[c.pkg]); match == nil {
			t.Errorf("package %s has no constant %s", c.pkg, c.name)
		} else if match[1] != strconv.Itoa(want) {
			t.Errorf("%s.%s is %s, but docs/develop/format.md says %d", c.pkg, c.name, match[1], want)
		}
	}
}

// The page lists every protocol that can be a floor, with its release and directory format.
func TestFormatPageListsEveryProtocol(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	check(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "develop", "format.md"))
	check(t, err)
	for _, f := range formats.Features() {
		row := fmt.Sprintf(`(?m)^\| %s \| %d \| [0-9a-f]{7,} \| %d \| [0-9a-f]{7,} \|`, regexp.QuoteMeta(f.Release()), f.Protocol(), f.Directory())
		if formats.Drafts.In(f.Protocol()) && !regexp.MustCompile(row).Match(page) {
			t.Errorf("docs/develop/format.md has no row for %s: want %s", f, row)
		}
	}
}

// packageSources returns the non-test source of the packages that store data, by directory name.
func packageSources(t *testing.T, root string) map[string]string {
	t.Helper()
	sources := map[string]string{}
	for _, dir := range []string{"backup", "internal/formats", "replication", "storage"} {
		check(t, filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			sources[filepath.Base(filepath.Dir(path))] += string(source)
			return err
		}))
	}
	return sources
}
