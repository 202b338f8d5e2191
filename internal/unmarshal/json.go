// Package unmarshal decodes the documents that users write. Its errors name the place in the document
// and what was expected there, and no Go type.
package unmarshal

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// strict keeps the forms of encoding/json, in which the API is documented, and its tolerance of letter case.
// It refuses what would turn a request into a different one without telling its sender.
var strict = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false),
	json.RejectUnknownMembers(true), jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false))

// JSON decodes one value, and skips a byte order mark. It refuses unknown fields, invalid Unicode and
// repeated names. The names of a struct's fields repeat in any letter case, and map keys only in the same.
func JSON(raw []byte, out any) error {
	raw = bytes.TrimPrefix(raw, []byte("\uFEFF"))
	err := json.Unmarshal(raw, out, strict)
	if syntax, ok := err.(*jsontext.SyntacticError); ok && !errors.Is(err, jsontext.ErrDuplicateName) {
		return fmt.Errorf("line %d: %w", 1+bytes.Count(raw[:min(int(syntax.ByteOffset), len(raw))], []byte("\n")), syntax.Err)
	}
	return Explain(err)
}

// UniqueNames checks that raw is one JSON value of valid Unicode in which no object, at any depth, has
// two names that are equal without regard to case.
func UniqueNames(raw []byte) error {
	var value jsontext.Value
	if err := JSON(raw, &value); err != nil {
		return err
	}
	var open []map[string]bool // the folded names of each enclosing object
	for d := jsontext.NewDecoder(bytes.NewBuffer(value)); ; {
		token, err := d.ReadToken()
		if err != nil {
			return nil // its end, since the value is valid
		}
		switch within, count := d.StackIndex(d.StackDepth()); {
		case token.Kind() == '{':
			open = append(open, map[string]bool{})
		case token.Kind() == '}':
			open = open[:len(open)-1]
		case within == '{' && count%2 == 1:
			name, seen := strings.Map(fold, token.String()), open[len(open)-1]
			if seen[name] {
				return Explain(&jsontext.SyntacticError{JSONPointer: d.StackPointer(), Err: jsontext.ErrDuplicateName})
			}
			seen[name] = true
		}
	}
}

// fold maps all the runes that strings.EqualFold treats as equal to the smallest of them.
func fold(r rune) rune {
	for unicode.SimpleFold(r) > r {
		r = unicode.SimpleFold(r)
	}
	return unicode.SimpleFold(r)
}
