package dirsync

import (
	"slices"
	"strings"
	"testing"
)

func TestExcludeFileIgnoresLineEndsAndTrailingBlanks(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"*.db\u00a0 \na\\\u00a0\u200b\n": {"*.db", "a\\\u00a0"},
		"*.tmp  \nbuild/\t\n":            {"*.tmp", "build/"},
		"a\r# b\r- c \r":                 {"a", "c"},
		"a \r\nb\r\n":                    {"a", "b"},
		"a\\  \nb\\\\ \n":                {`a\ `, `b\\`},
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

func TestNegatedPatternIsRefused(t *testing.T) {
	t.Parallel()
	var x Exclusions
	for _, line := range []string{"!keep.log", "  !keep.log", "! keep.log"} {
		if err := x.AddFile("rules", "*.log\n"+line); err == nil || !strings.Contains(err.Error(), "rules, line 2") {
			t.Errorf("%q: %v", line, err)
		}
	}
	if x.Set("!keep.log") == nil {
		t.Error("--exclude accepts a negation")
	}
	if err := x.AddFile("rules", "\\!a\n- !b"); err != nil || !x.match("!a") || !x.match("!b") {
		t.Errorf("%q does not match names that begin with !: %v", x, err)
	}
}
