package object

import (
	"net/url"
	"strings"
	"unicode/utf8"
)

// Limits of tags, which are S3's.
const (
	MaxTags       = 10 // of an object
	MaxBucketTags = 50
	maxTagName    = 128 // characters
	maxTagValue   = 256
)

// FitTagName and FitTagValue report whether S3 allows a text: it has letters, digits, spaces and + - = . _ : / @.
func FitTagName(s string) bool  { return s != "" && fitTag(s, maxTagName) }
func FitTagValue(s string) bool { return fitTag(s, maxTagValue) }

func fitTag(s string, most int) bool {
	return utf8.ValidString(s) && utf8.RuneCountInString(s) <= most && !strings.ContainsFunc(s, func(r rune) bool {
		return r < 0x80 && !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune(" +-=._:/@", r))
	})
}

// CheckTags refuses a value of an object's XattrTags that S3's clients could not have set: it is NAME=VALUE&NAME=VALUE, escaped as in a URL's query.
func CheckTags(value []byte) error {
	tags, err := url.ParseQuery(string(value))
	if err != nil {
		return Errorf(KindInvalid, "tags must be written as NAME=VALUE&NAME=VALUE, escaped as in a URL query: %w", err)
	}
	if len(tags) > MaxTags {
		return Errorf(KindInvalid, "%d tags are too many: the limit is %d", len(tags), MaxTags)
	}
	for name, values := range tags {
		switch {
		case len(values) > 1:
			return Errorf(KindInvalid, "the tag %q appears twice: give each name once", name)
		case !FitTagName(name) || !FitTagValue(values[0]):
			return Errorf(KindInvalid, "the tag %q is invalid: names can have up to %d and values up to %d letters, digits, spaces and + - = . _ : / @", name, maxTagName, maxTagValue)
		}
	}
	return nil
}
