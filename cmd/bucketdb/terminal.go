package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-isatty"
)

// Names come from users and may hold anything. Two layers keep them from acting on a terminal:
// app.io.out and app.io.err escape every control character but newline and tab, and quoteName,
// which is for each name that is printed, covers those two as well. Errors need neither: complaint
// escapes them.

// actsOnTerminal reports whether r moves the cursor, starts an escape sequence or reorders text.
func actsOnTerminal(r rune) bool {
	return unicode.IsControl(r) || r >= utf8.RuneSelf && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// escapeControls escapes invalid UTF-8 and the characters that act on a terminal, except those in
// keep. The escapes of characters are those of JSON, so JSON keeps its meaning.
func escapeControls(s, keep string) string {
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

// oneLine makes a message that may contain names safe to print as one line.
func oneLine(s string) string { return escapeControls(s, "") }

// quoteName is a name as it is printed: unchanged if that is safe, otherwise as $'a\nb', which bash
// and zsh read back.
func quoteName[S ~string](name S) string {
	s := string(name)
	if oneLine(s) == s && !strings.HasPrefix(s, "$'") {
		return s
	}
	return "$'" + oneLine(strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s)) + "'"
}

// escapingWriter passes text on with escapeControls. A write must not end inside a character.
type escapingWriter struct{ raw io.Writer }

func (w escapingWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.raw, escapeControls(string(p), "\n\t")); err != nil {
		return 0, err
	}
	return len(p), nil
}

// unescaped is the stream behind w, for the contents of objects and for progress bars.
func unescaped(w io.Writer) io.Writer {
	if e, ok := w.(escapingWriter); ok {
		return e.raw
	}
	return w
}

// exactUnlessTerminal is unescaped if a program reads the stream, and otherwise w.
func exactUnlessTerminal(w io.Writer) io.Writer {
	if f, ok := unescaped(w).(*os.File); ok && isatty.IsTerminal(f.Fd()) {
		return w
	}
	return unescaped(w)
}
