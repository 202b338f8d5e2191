package textfile

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// oddSpace matches the characters that look like a space, or like nothing, and that YAML takes for text.
const oddSpace = `([\x{a0}\x{2000}-\x{200b}\x{202f}\x{205f}\x{2060}\x{3000}\x{feff}])`

var (
	// misplacedSpace finds one in the indentation, next to the colon of a name, or before a comment.
	misplacedSpace = regexp.MustCompile(`^[ \t-]*` + oddSpace + `|^[^"'#:]*(?:` + oddSpace + ` *:|: *` + oddSpace + `)|^[^"'#]*[^"'# ]` + oddSpace + `#`)
	beforeValue    = regexp.MustCompile(`: (?: *` + oddSpace + `)+`)
	outerSpace     = regexp.MustCompile(`^(?: *` + oddSpace + ` *)+|(?: *` + oddSpace + ` *)+$`)
	opensBlock     = regexp.MustCompile(`[:-] +[|>][-+0-9]*\s*(#.*)?$`)
	lineEnd        = regexp.MustCompile(`\r\n?|\n`)
)

// CheckYAMLSpaces refuses a no-break space or the like where YAML needs a space. Text that is copied from a
// web page has those, and often parses all the same, with other names and another structure.
func CheckYAMLSpaces(text []byte) error {
	for i, line := range structuralLines(text) {
		if m := misplacedSpace.FindStringSubmatch(line); m != nil {
			return fmt.Errorf("line %d has a no-break space or a similar character (%U): replace it with an ordinary space",
				i+1, []rune(cmp.Or(m[1:]...))[0])
		}
	}
	return nil
}

// CheckTrimmedYAMLSpaces is CheckYAMLSpaces for a file whose values go through TrimOddSpaces.
func CheckTrimmedYAMLSpaces(text []byte) error {
	return CheckYAMLSpaces(beforeValue.ReplaceAll(text, []byte(": ")))
}

// TrimOddSpaces removes no-break spaces and the like from both ends of a value, with the spaces beside them.
func TrimOddSpaces(value string) string { return outerSpace.ReplaceAllString(value, "") }

// IsOddSpace reports whether a character is one that TrimOddSpaces removes, other than a space.
func IsOddSpace(r rune) bool { return outerSpace.MatchString(string(r)) }

// CheckUTF8 names the first line that is in another encoding.
func CheckUTF8(text []byte) error {
	for i, line := range lineEnd.Split(string(text), -1) {
		if !utf8.ValidString(line) {
			return fmt.Errorf("line %d has a character in another encoding, such as Latin-1: save the file as UTF-8", i+1)
		}
	}
	return nil
}

// structuralLines splits YAML into lines, and empties those of block scalars, which may hold any text.
func structuralLines(text []byte) []string {
	lines := lineEnd.Split(string(text), -1)
	inBlock, outer := false, 0
	for i, line := range lines {
		indent := len(line) - len(strings.TrimLeft(line, " "))
		if inBlock && (indent > outer || indent == len(line)) {
			lines[i] = ""
		} else {
			inBlock, outer = opensBlock.MatchString(line), indent
		}
	}
	return lines
}
