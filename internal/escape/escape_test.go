package escape

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzKey(f *testing.F) {
	for _, key := range []string{"plain/é", "caf\xe9", "caf\U0010FEE9", "a\x01\uFFFF", "\uFFFD\xf4\x8f"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		for _, escaped := range []string{Key(key), XMLKey(key), XML(Key(key))} {
			if !utf8.ValidString(escaped) || OriginalKey(escaped) != key {
				t.Errorf("%q becomes %q, and then %q", key, escaped, OriginalKey(escaped))
			}
		}
		if strings.ContainsFunc(XMLKey(key), notInXML) {
			t.Errorf("XML cannot carry %q", XMLKey(key))
		}
	})
}

func FuzzAlias(f *testing.F) {
	for _, name := range []string{"", "..", "a", strings.Repeat("é", 200), strings.Repeat("\x80", 300)} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		alias := Alias(name, false)
		stem, partial, ok := AliasStem(alias)
		if !ok || len(alias) > 255 || !strings.HasPrefix(name, stem) || !partial && stem != name || alias == Alias(name, true) {
			t.Errorf("%q becomes %q, with the stem %q", name, alias, stem)
		}
		if utf8.ValidString(name) && !utf8.ValidString(alias) {
			t.Errorf("%q ends within a character", stem)
		}
	})
}

func TestOnlyCanonicalEscapesAreDecoded(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"x\U0010FE41", "a\U0010FE2Fb", "\U0010FEC3\U0010FEA9", "\xc3\U0010FEA9", "\U0010FE0A"} {
		if got := OriginalKey(key); got != key {
			t.Errorf("%q becomes %q", key, got)
		}
	}
	if got := OriginalKey("\x01\U0010FE02\U0010FEE9"); got != "\x01\x02\xe9" {
		t.Errorf("the mixed form becomes %q", got)
	}
}
