// Package cli formats what commands print: escaped names, progress, and errors with advice.
//
// Names come from users and may hold anything. Two layers keep them from acting on a terminal: the
// writers of Escaping escape every control character but newline and tab, and Quote, which is for
// each name that is printed, covers those two as well. Errors need neither: Format escapes them.
package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-isatty"
)

// actsOnTerminal reports whether r moves the cursor, starts an escape sequence or reorders text.
func actsOnTerminal(r rune) bool {
	return unicode.IsControl(r) || r >= utf8.RuneSelf && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// EscapeControls escapes invalid UTF-8 and the characters that act on a terminal, except those in
// keep. The escapes of characters are those of JSON, so JSON keeps its meaning.
func EscapeControls(s, keep string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return actsOnTerminal(r) && !strings.ContainsRune(keep, r) }) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case !actsOnTerminal(r) || strings.ContainsRune(keep, r):
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		s = s[n:]
	}
	return b.String()
}

// OneLine makes a message that may contain names safe to print as one line.
func OneLine(s string) string { return EscapeControls(s, "") }

// Quote is a name as it is printed: unchanged if that is safe, otherwise as $'a\nb', which bash
// and zsh read back.
func Quote[S ~string](name S) string {
	s := string(name)
	if OneLine(s) == s && !strings.HasPrefix(s, "$'") {
		return s
	}
	return "$'" + OneLine(strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s)) + "'"
}

// Escaping returns a writer that escapes all control characters but newline and tab. A write must
// not end inside a character.
func Escaping(w io.Writer) io.Writer { return escapingWriter{w} }

type escapingWriter struct{ raw io.Writer }

func (w escapingWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.raw, EscapeControls(string(p), "\n\t")); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Unescaped returns the stream behind an escaping writer, for the contents of objects.
func Unescaped(w io.Writer) io.Writer {
	if e, ok := w.(escapingWriter); ok {
		return e.raw
	}
	return w
}

// Terminal returns the terminal behind w, or nil if a program or a file receives the stream.
func Terminal(w io.Writer) *os.File {
	if f, ok := Unescaped(w).(*os.File); ok && isatty.IsTerminal(f.Fd()) {
		return f
	}
	return nil
}

// Bytes formats a size, such as 1.5 GiB.
func Bytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	f, exp := float64(n)/unit, 0
	for f >= unit && exp < 5 {
		f, exp = f/unit, exp+1
	}
	return fmt.Sprintf("%.1f %ciB", f, "KMGTPE"[exp])
}
