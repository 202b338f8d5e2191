package main

import (
	"strings"
	"testing"
)

func TestWindowsNames(t *testing.T) {
	t.Parallel()
	for _, name := range []string{`..\x`, `\x`, `\\host\share`, "C:", "C:x", "a:b", ".. ", "...", "a.", "a ", "a?", "a\n", "\xff"} {
		if isWindowsName(name) {
			t.Errorf("%q is accepted", name)
		}
	}
	for _, name := range []string{"a", ".git", "..a", " a b.txt", "größe"} {
		if !isWindowsName(name) {
			t.Errorf("%q is refused", name)
		}
	}
}

func TestLocalPathStaysBelowTarget(t *testing.T) {
	t.Parallel()
	for _, rel := range []string{".", "..", "../x", "a/../../x", "/x", "a//b", "a/./b", "a\x00", strings.Repeat("n", 256)} {
		if path, err := localPath("target", rel, location{"box", rel}); err == nil {
			t.Errorf("%q becomes %q", rel, path)
		}
	}
}
