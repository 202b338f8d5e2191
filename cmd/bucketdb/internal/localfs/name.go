// Package localfs handles the names, modes, times and holes of local files on each platform.
package localfs

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// IsName reports whether a component of a key names one entry of a local directory, and can
// lead nowhere else.
func IsName(name string) bool {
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

// FoldsNames is whether a local filesystem may take names with one FoldName for the same.
const FoldsNames = runtime.GOOS == "darwin" || runtime.GOOS == "windows"

// OtherSpelling is why a name is not written beside another with the same FoldName.
func OtherSpelling(other string) error {
	return fmt.Errorf("this system may not tell its name from %q", other)
}

// FoldName is equal for names that differ only in case, in Unicode normalization or in a final
// "/". The usual filesystems of macOS take those for one name, and those of Windows ignore case.
func FoldName(name string) string {
	return strings.ToLower(strings.ToUpper(norm.NFD.String(strings.TrimSuffix(name, "/"))))
}

// Join returns rel below dir, or an error about key if it would lead elsewhere.
func Join(dir, rel, key string) (string, error) {
	if rel == "" {
		return dir, nil
	}
	for name := range strings.SplitSeq(rel, "/") {
		if !IsName(name) {
			return "", cli.Advise(fmt.Errorf("the key %q is not a valid local path", key), "Copy this object separately, to a name of your choice.")
		}
	}
	return filepath.Join(dir, rel), nil
}

// temporaryPrefix begins the name of a download until it is whole.
const temporaryPrefix = ".bucketdb-"

var temporaryPattern = regexp.MustCompile("^" + regexp.QuoteMeta(temporaryPrefix) + "[A-Z2-7]{26}$")

// TemporaryName returns a new name: the prefix and 26 digits of base32.
func TemporaryName() string { return temporaryPrefix + rand.Text()[:26] }

// IsTemporary reports whether TemporaryName may have returned a name.
func IsTemporary(name string) bool { return temporaryPattern.MatchString(name) }
