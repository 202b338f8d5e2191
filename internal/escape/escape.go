// Package escape presents names through an API that cannot carry them as they are, and tells which
// text needs no escaping.
package escape

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"unicode/utf8"
)

// firstByte is the private-use character that stands for byte 0. The next 255 stand for the others.
const firstByte = 0x10FE00

func standsForByte(r rune) bool { return r >= firstByte && r <= firstByte+0xff }

// Key makes a key valid UTF-8: each invalid byte becomes the character U+10FE00 plus its value. So
// does each byte of such a character, which makes the escape reversible.
func Key(key string) string { return escapeRunes(key, standsForByte) }

// XMLKey is Key for a document in XML 1.0, which also lacks most control characters.
func XMLKey(key string) string {
	return escapeRunes(key, func(r rune) bool { return standsForByte(r) || notInXML(r) })
}

// XML escapes only the characters that XML 1.0 lacks, in a document that holds escaped keys.
func XML(document string) string { return escapeRunes(document, notInXML) }

func notInXML(r rune) bool {
	return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == 0xFFFE || r == 0xFFFF
}

func escapeRunes(s string, escaped func(rune) bool) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, escaped) {
		return s
	}
	var out []byte
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 || escaped(r) {
			for _, b := range []byte(s[:size]) {
				out = utf8.AppendRune(out, firstByte+rune(b))
			}
		} else {
			out = append(out, s[:size]...)
		}
		s = s[size:]
	}
	return string(out)
}

// OriginalKey reverses Key and XMLKey. A string that they cannot have produced is a key as it stands,
// except that characters which XML lacks may be escaped in one place and not in another.
func OriginalKey(s string) string {
	if !strings.ContainsFunc(s, standsForByte) {
		return s
	}
	var out []byte
	for rest := s; rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		if standsForByte(r) {
			out = append(out, byte(r-firstByte))
		} else {
			out = append(out, rest[:size]...)
		}
		rest = rest[size:]
	}
	if key := string(out); XMLKey(key) == XML(s) {
		return key
	}
	return s
}

const (
	aliasMark   = "~bucketdb-"
	aliasDigits = 16
	maxStem     = 255 - len(aliasMark) - aliasDigits
)

// Alias is the name under which a mount shows a directory entry that it cannot show under its own:
// as much of the name as fits, a mark, and a hash of the entry.
func Alias(name string, isDir bool) string {
	stem := name
	if len(stem) > maxStem {
		end := maxStem
		for end > maxStem-utf8.UTFMax && !utf8.RuneStart(name[end]) {
			end--
		}
		stem = name[:end]
	}
	if isDir {
		name += "/"
	}
	sum := sha256.Sum256([]byte(name))
	return stem + aliasMark + hex.EncodeToString(sum[:aliasDigits/2])
}

// AliasStem returns the beginning of the name that an alias stands for, and whether more of the name
// may follow. ok is false if it is no alias.
func AliasStem(alias string) (stem string, partial, ok bool) {
	stem, ok = strings.CutSuffix(alias[:max(0, len(alias)-aliasDigits)], aliasMark)
	return stem, len(stem) >= maxStem-utf8.UTFMax, ok
}
