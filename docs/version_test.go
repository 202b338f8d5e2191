package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
)

// matches returns the first group of each match of a pattern in a file of the repository.
func matches(t *testing.T, path, pattern string) (list []string) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join("..", path))
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(string(raw), -1) {
		list = append(list, match[1])
	}
	return list
}

func TestChartAndGuideNameTheRelease(t *testing.T) {
	for _, c := range []struct{ path, pattern string }{
		{"deploy/helm/bucketdb/Chart.yaml", `^version: (.*)$`},
		{"deploy/helm/bucketdb/Chart.yaml", `^appVersion: "(.*)"$`},
		{"deploy/helm/bucketdb/values.yaml", `^image: bucketdb:(.*)$`},
		{"deploy/kubernetes/bucketdb.yaml", `image: "bucketdb:(.*)"$`},
		{"deploy/kubernetes/found.yaml", `image: "bucketdb:(.*)"$`},
		{"docs/start/install.md", `bucketdb[ :-](\d+\.\d+\.\d+)`},
	} {
		if got := slices.Compact(matches(t, c.path, c.pattern)); !slices.Equal(got, []string{formats.Release}) {
			t.Errorf("%s has %q for %s, but formats.Release is %s", c.path, got, c.pattern, formats.Release)
		}
	}
}

func TestChangelogHasEveryRelease(t *testing.T) {
	var want []string
	for _, f := range formats.Features() {
		want = append(want, f.Release())
	}
	want = slices.Compact(append(want, formats.Release))
	slices.Reverse(want)
	got := matches(t, "CHANGELOG.md", `^## (.*)$`)
	if len(got) > 0 {
		got[0] = strings.TrimSuffix(got[0], " (unreleased)")
	}
	if !slices.Equal(got, want) {
		t.Errorf("the changelog's headings are %q, but the releases are %q", got, want)
	}
}
