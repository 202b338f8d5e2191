package dirsync

import (
	"fmt"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

// Exclusions is the flag --exclude. It is not a list flag, whose items would be split at spaces.
type Exclusions []string

// Set implements pflag.Value.
func (x *Exclusions) Set(pattern string) error {
	if strings.Trim(pattern, "/") == "" || !doublestar.ValidatePattern(pattern) {
		return fmt.Errorf("%q is not a valid pattern", pattern)
	}
	if strings.HasPrefix(strings.TrimSpace(pattern), "!") { // a negation to git, and part of a name to rsync
		return fmt.Errorf(`%q would include files again, which sync does not support: narrow the other patterns, or write \! for a ! that begins a name`, pattern)
	}
	if after, ok := strings.CutPrefix(pattern, "./"); ok {
		pattern = "/" + after
	}
	*x = append(*x, pattern)
	return nil
}

// Type implements pflag.Value.
func (x *Exclusions) Type() string { return "PATTERN" }

// String implements pflag.Value.
func (x *Exclusions) String() string { return strings.Join(*x, " ") }

// match reports whether a path of a Tree is excluded.
func (x Exclusions) match(rel string) bool {
	rel, isDir := strings.CutSuffix(rel, "/")
	for _, pattern := range x {
		pattern, onlyDirs := strings.CutSuffix(pattern, "/")
		subject := rel
		if !strings.Contains(pattern, "/") {
			_, subject = path.Split(rel)
		}
		if (isDir || !onlyDirs) && doublestar.MatchUnvalidated(strings.TrimPrefix(pattern, "/"), subject) {
			return true
		}
	}
	return false
}

// AddFile adds the patterns in the text of a file of --exclude-from. Its lines end in LF, CRLF or CR.
func (x *Exclusions) AddFile(name, text string) (err error) {
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		switch {
		case strings.TrimSpace(line) == "" || line[0] == '#' || line[0] == ';':
		case strings.HasPrefix(line, "+ ") || strings.TrimSpace(line) == "!":
			err = fmt.Errorf("%q is a rule of rsync that includes files, which sync does not support", line)
		case strings.HasPrefix(line, "- !"):
			err = x.Set(`\` + trimBlanks(line[len("- "):]))
		default:
			err = x.Set(trimBlanks(strings.TrimPrefix(line, "- ")))
		}
		if err != nil {
			return cli.Usagef("%s, line %d: %v", name, i+1, err)
		}
	}
	return nil
}

// trimBlanks removes trailing spaces of any kind and tabs, except one that a backslash quotes.
func trimBlanks(pattern string) string {
	trimmed := strings.TrimRightFunc(pattern, func(r rune) bool { return r == ' ' || r == '\t' || textfile.IsOddSpace(r) })
	if backslashes := len(trimmed) - len(strings.TrimRight(trimmed, `\`)); backslashes%2 == 1 && trimmed != pattern {
		_, size := utf8.DecodeRuneInString(pattern[len(trimmed):])
		return pattern[:len(trimmed)+size]
	}
	return trimmed
}
