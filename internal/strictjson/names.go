package strictjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// walker finds repeated names in valid JSON. With json.Decoder's tokens, that would cost three times
// as much as decoding the value.
type walker struct {
	rest    []byte
	foldAll bool
}

// value passes over one value, whose Go type is t, or nil if that is unknown.
func (w *walker) value(t reflect.Type) error {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch w.next() {
	case '{':
		return w.object(t)
	case '[':
		for w.rest = w.rest[1:]; w.next() != ']'; {
			if err := w.value(elementType(t)); err != nil {
				return err
			}
		}
		w.rest = w.rest[1:]
	case '"':
		w.quoted()
	default:
		for len(w.rest) > 0 && w.rest[0] != ',' && w.rest[0] != ']' && w.rest[0] != '}' {
			w.rest = w.rest[1:]
		}
	}
	return nil
}

// object passes over an object. Without foldAll, only the names of a struct ignore case.
func (w *walker) object(t reflect.Type) error {
	var fields map[string]reflect.Type
	if t != nil && t.Kind() == reflect.Struct {
		fields = fieldsOf(t)
	}
	seen := map[string]string{}
	for w.rest = w.rest[1:]; w.next() != '}'; {
		name := unquote(w.quoted())
		key, member := name, elementType(t)
		if w.foldAll || fields != nil {
			key = strings.Map(fold, name)
		}
		if first, repeated := seen[key]; repeated && first == name {
			return fmt.Errorf("%q is given twice: remove one", name)
		} else if repeated {
			return fmt.Errorf("%q is given twice, also as %q: remove one", first, name)
		}
		if seen[key] = name; fields != nil {
			member = fields[key]
		}
		if err := w.value(member); err != nil {
			return err
		}
	}
	w.rest = w.rest[1:]
	return nil
}

// next skips white space and separators, and returns the first byte of what follows.
func (w *walker) next() byte {
	for w.rest[0] <= ' ' || w.rest[0] == ',' || w.rest[0] == ':' {
		w.rest = w.rest[1:]
	}
	return w.rest[0]
}

// quoted passes over a string, and returns it with its quotation marks.
func (w *walker) quoted() (s []byte) {
	end := 1
	for ; w.rest[end] != '"'; end++ {
		if w.rest[end] == '\\' {
			end++
		}
	}
	s, w.rest = w.rest[:end+1], w.rest[end+1:]
	return s
}

func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}
	var s string
	_ = json.Unmarshal(quoted, &s) // it is valid
	return s
}

// fold maps all the runes that strings.EqualFold treats as equal to the smallest of them.
func fold(r rune) rune {
	if 'a' <= r && r <= 'z' {
		return r - 'a' + 'A'
	}
	for {
		next := unicode.SimpleFold(r)
		if next <= r {
			return next
		}
		r = next
	}
}

// elementType returns the type of a map's, slice's or array's elements, or else nil.
func elementType(t reflect.Type) reflect.Type {
	if t != nil && (t.Kind() == reflect.Map || t.Kind() == reflect.Slice || t.Kind() == reflect.Array) {
		return t.Elem()
	}
	return nil
}

// structFields caches the results of fieldsOf by type.
var structFields sync.Map

// fieldsOf returns the types of a struct's fields by their folded JSON names.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	if cached, ok := structFields.Load(t); ok {
		return cached.(map[string]reflect.Type)
	}
	fields := map[string]reflect.Type{}
	for _, f := range slices.Backward(reflect.VisibleFields(t)) { // the first of a name wins
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" && !f.Anonymous {
			name = f.Name
		}
		if f.IsExported() {
			fields[strings.Map(fold, name)] = f.Type
		}
	}
	structFields.Store(t, fields)
	return fields
}
