package main

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// isLocalName reports whether a component of a key names one entry of a local directory, and can
// lead nowhere else.
func isLocalName(name string) bool {
	if name == "." || len(name) > object.MaxName || strings.ContainsAny(name, "/\x00") {
		return false
	}
	// IsLocal refuses "", "..", and the device names of Windows, such as NUL.
	return filepath.IsLocal(name) && (runtime.GOOS != "windows" || isWindowsName(name))
}

// isWindowsName reports whether Windows stores a name as it is. It reads \ as a separator and : as
// a drive or a stream, and drops dots and spaces at the end.
func isWindowsName(name string) bool {
	return utf8.ValidString(name) && strings.TrimRight(name, ". ") == name &&
		!strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || strings.ContainsRune(`\:<>"|?*`, r) })
}

// localFoldsNames is whether a local filesystem may take names with one foldName for the same.
const localFoldsNames = runtime.GOOS == "darwin" || runtime.GOOS == "windows"

// errOtherSpelling is why a name is not written beside another with the same foldName.
func errOtherSpelling(other string) error {
	return fmt.Errorf("this system may not tell its name from %q", other)
}

// foldName is equal for names that differ only in case, in Unicode normalization or in a final
// "/". The usual filesystems of macOS take those for one name, and those of Windows ignore case.
func foldName(name string) string {
	return strings.ToLower(strings.ToUpper(norm.NFD.String(strings.TrimSuffix(name, "/"))))
}

// localPath is rel below dir, unless it would lead elsewhere.
func localPath(dir, rel string, of location) (string, error) {
	if rel == "" {
		return dir, nil
	}
	for name := range strings.SplitSeq(rel, "/") {
		if !isLocalName(name) {
			return "", advise(fmt.Errorf("the key %q is not a valid local path", of.key), "Copy this object separately, to a name of your choice.")
		}
	}
	return filepath.Join(dir, rel), nil
}
