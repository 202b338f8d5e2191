package cluster

import (
	"strings"
	"testing"
)

// FuzzLegalName checks that what is shown can be a path's component.
func FuzzLegalName(f *testing.F) {
	for _, s := range []string{"", ".", "..", "a", "a/b", "\x00", strings.Repeat("x", 256)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, name string) {
		bad := name == "" || name == "." || name == ".." || len(name) > 255 || strings.IndexByte(name, '/') >= 0 || strings.IndexByte(name, 0) >= 0
		if IsLegalName(name) == bad {
			t.Fatalf("%q", name)
		}
	})
}
