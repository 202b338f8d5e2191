package localfs

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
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

func TestJoinStaysBelowTarget(t *testing.T) {
	t.Parallel()
	for _, rel := range []string{".", "..", "../x", "a/../../x", "/x", "a//b", "a/./b", "a\x00", strings.Repeat("n", 256)} {
		if path, err := Join("target", rel, rel); err == nil {
			t.Errorf("%q becomes %q", rel, path)
		}
	}
}

func TestReadOnlyFileIsReplacedAsOnWindows(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	noError(t, os.WriteFile(path, []byte("old"), 0o444))
	replace := func(then func() error) error {
		return despiteReadOnly(path, func() error {
			if info, err := os.Stat(path); err != nil || info.Mode()&0o200 == 0 {
				return fs.ErrPermission
			}
			return then()
		})
	}
	if replace(func() error { return fs.ErrInvalid }) == nil {
		t.Error("the error was lost")
	}
	if info, err := os.Stat(path); err != nil || info.Mode()&0o200 != 0 {
		t.Errorf("the file that stays is no longer read-only: %v", err)
	}
	noError(t, replace(func() error { return os.WriteFile(path, []byte("new"), 0) }))
	if got, _ := os.ReadFile(path); !bytes.Equal(got, []byte("new")) {
		t.Errorf("it has %q", got)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
