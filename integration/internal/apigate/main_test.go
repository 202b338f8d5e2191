package apigate

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// currentBinary builds the working tree's binary once. TestMain sets it.
var currentBinary func() (string, error)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == fusermount {
		exitOn(fakeFusermount())
		return
	}
	dir, err := os.MkdirTemp("", "apigate-")
	exitOn(err)
	defer os.RemoveAll(dir)
	currentBinary = sync.OnceValues(func() (string, error) { return harness.Build(context.Background(), dir, false) })
	m.Run()
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// must returns the result of get, and ends the test if get fails.
func must[T any](t *testing.T, get func() (T, error)) T {
	t.Helper()
	v, err := get()
	check(t, err)
	return v
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expectBreaks checks that each wanted text occurs in some break, and each break contains a wanted text.
func expectBreaks(t *testing.T, breaks []string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !slices.ContainsFunc(breaks, func(b string) bool { return strings.Contains(b, w) }) {
			t.Errorf("%q is not reported in %q", w, breaks)
		}
	}
	for _, b := range breaks {
		if !slices.ContainsFunc(want, func(w string) bool { return strings.Contains(b, w) }) {
			t.Errorf("unexpected report: %s", b)
		}
	}
}

// names is a set of promised things, each spelled as a failure message should show it.
type names map[string]bool

// missingFrom describes the names that current lacks, in order.
func (n names) missingFrom(current names) (breaks []string) {
	for name := range n {
		if !current[name] {
			breaks = append(breaks, name+" is missing")
		}
	}
	slices.Sort(breaks)
	return breaks
}

// require ends the test unless n has the given samples. It keeps a broken extractor from passing
// the gate with an empty reference.
func (n names) require(t *testing.T, samples ...string) {
	t.Helper()
	for _, s := range samples {
		if !n[s] {
			t.Fatalf("the reference lacks %q: its extraction is broken", s)
		}
	}
	t.Logf("%d entries", len(n))
}
