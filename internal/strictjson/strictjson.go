// Package strictjson decodes JSON input completely or not at all.
//
// encoding/json ignores unknown fields, lets the last of two fields win, and replaces invalid text
// with U+FFFD. Each of those turns a request into a different one without telling its sender.
package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Unmarshal is json.Unmarshal, except that it skips a byte order mark and rejects unknown fields,
// invalid Unicode and repeated names.
//
// The names of a struct's fields are compared without regard to case, because encoding/json matches
// them that way. Map keys are compared exactly, and so are the names within a json.RawMessage; a
// type that decodes itself should call Unmarshal or Unique in turn.
func Unmarshal(raw []byte, out any) error {
	raw, err := check(raw, reflect.TypeOf(out), false)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	return d.Decode(out)
}

// Unique checks that raw is one JSON value of valid Unicode in which no object, at any depth, has
// two names that are equal without regard to case.
func Unique(raw []byte) error {
	_, err := check(raw, nil, true)
	return err
}

// check validates raw for decoding into t, and returns it without a byte order mark.
func check(raw []byte, t reflect.Type, foldAll bool) ([]byte, error) {
	raw = bytes.TrimPrefix(raw, []byte("\uFEFF"))
	if !utf8.Valid(raw) {
		return nil, errors.New("the text is not valid UTF-8")
	}
	// This reports syntax errors and trailing data, and bounds the depth of the walk below.
	if !json.Valid(raw) {
		return nil, json.Unmarshal(raw, new(json.RawMessage))
	}
	if err := checkSurrogates(raw); err != nil {
		return nil, err
	}
	w := walker{rest: raw, foldAll: foldAll}
	return raw, w.value(t)
}

// checkSurrogates rejects a \u escape that is half of a UTF-16 pair. raw must be valid JSON.
func checkSurrogates(raw []byte) error {
	escaped := func(b []byte) rune {
		if len(b) < 5 || b[0] != 'u' {
			return 0
		}
		r, _ := strconv.ParseUint(string(b[1:5]), 16, 16) // valid JSON has four digits here
		return rune(r)
	}
	for {
		_, rest, found := bytes.Cut(raw, []byte(`\`))
		if !found {
			return nil
		}
		raw = rest[1:]
		if r := escaped(rest); utf16.IsSurrogate(r) {
			if rest[5] != '\\' || utf16.DecodeRune(r, escaped(rest[6:])) == unicode.ReplacementChar {
				return fmt.Errorf(`\%s is half of a surrogate pair, not a character`, rest[:5])
			}
			raw = rest[11:]
		}
	}
}
