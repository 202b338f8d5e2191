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
	"strings"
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
	if err := json.Unmarshal(raw, new(json.RawMessage)); err != nil {
		return nil, err
	}
	if err := checkSurrogates(raw); err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	return raw, checkNames(d, func() reflect.Type { return t }, foldAll, members{})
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

// checkNames reads one value and rejects repeated names. typeOf yields the value's Go type, or nil
// if that is unknown; it is called only for objects and arrays, since finding it is slow.
func checkNames(d *json.Decoder, typeOf func() reflect.Type, foldAll bool, known members) error {
	open, err := d.Token()
	if _, nested := open.(json.Delim); err != nil || !nested {
		return err
	}
	t := typeOf()
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	seen := map[string]string{}
	for d.More() {
		var name string
		if open == json.Delim('{') {
			token, err := d.Token()
			if err != nil {
				return err
			}
			name, _ = token.(string)
			key := name
			if foldAll || t != nil && t.Kind() == reflect.Struct {
				key = strings.Map(fold, name)
			}
			if first, repeated := seen[key]; repeated && first == name {
				return fmt.Errorf("%q is given twice: remove one", name)
			} else if repeated {
				return fmt.Errorf("%q is given twice, also as %q: remove one", first, name)
			}
			seen[key] = name
		}
		if err := checkNames(d, func() reflect.Type { return known.typeOf(t, name) }, foldAll, known); err != nil {
			return err
		}
	}
	_, err = d.Token() // the closing delimiter
	return err
}

// fold maps all the runes that strings.EqualFold treats as equal to the smallest of them.
func fold(r rune) rune {
	for {
		next := unicode.SimpleFold(r)
		if next <= r {
			return next
		}
		r = next
	}
}

// members has the results of memberType, which the elements of an array share.
type members map[member]reflect.Type

type member struct {
	of   reflect.Type
	name string
}

func (known members) typeOf(t reflect.Type, name string) reflect.Type {
	if t == nil || t.Kind() != reflect.Struct {
		return memberType(t, name)
	}
	found, ok := known[member{t, name}]
	if !ok {
		found = memberType(t, name)
		known[member{t, name}] = found
	}
	return found
}

// memberType is the type of t's elements, or of its field with the given JSON name; nil if unknown.
func memberType(t reflect.Type, name string) reflect.Type {
	if t == nil {
		return nil
	}
	switch t.Kind() {
	case reflect.Map, reflect.Slice, reflect.Array:
		return t.Elem()
	case reflect.Struct:
		for _, f := range reflect.VisibleFields(t) {
			tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if tag == "" && !f.Anonymous {
				tag = f.Name
			}
			if f.IsExported() && strings.EqualFold(tag, name) {
				return f.Type
			}
		}
	}
	return nil
}
