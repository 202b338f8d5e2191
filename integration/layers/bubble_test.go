package layers

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// A bubble that starts in any other way can crash the race detector, but only rarely does.
func TestOnlyOnePackageStartsBubbles(t *testing.T) {
	starts := regexp.MustCompile(`\bsynctest\.Test\(`)
	var found []string
	for _, p := range list(t) {
		files, err := filepath.Glob(filepath.Join(p.Dir, "*.go")) // with any build tags
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if starts.Match(source) {
				found = append(found, filepath.Join(relative(p.ImportPath), filepath.Base(file)))
			}
		}
	}
	if want := []string{"internal/testkit/bubble/bubble.go"}; !slices.Equal(found, want) {
		t.Errorf("%v call synctest.Test, want only %v: call bubble.Test", found, want)
	}
}
