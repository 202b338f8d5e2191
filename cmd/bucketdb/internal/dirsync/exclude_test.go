package dirsync

import (
	"slices"
	"testing"
)

func TestExcludeFileIgnoresLineEndsAndTrailingBlanks(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"*.tmp  \nbuild/\t\n": {"*.tmp", "build/"},
		"a\r# b\r- c \r":      {"a", "c"},
		"a \r\nb\r\n":         {"a", "b"},
		"a\\  \nb\\\\ \n":     {`a\ `, `b\\`},
	} {
		var got Exclusions
		if err := got.AddFile("rules", text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q gives %q, want %q: %v", text, got, want, err)
		}
	}
	if !(Exclusions{`a\ `}).match("a ") {
		t.Error("a quoted space does not match")
	}
}
