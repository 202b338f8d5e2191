// Package configtext spells the values of a configuration for people, and reads their spellings.
package configtext

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	// Hidden stands in for a secret that is not shown.
	Hidden = "(not shown)"
	// Exists is the value of something that is added or removed as a whole.
	Exists = "exists"
	// LacksSecret says why a value with a Hidden secret cannot be applied.
	LacksSecret = "the file lacks its secret: export with --key-file, or write the secret in place of " + Hidden
)

var plainName = regexp.MustCompile(`^[\w.@+=:%*-]+$`)

// Quoted returns a name so that it cannot pass for a part of the line around it.
func Quoted(name string) string {
	if plainName.MatchString(name) && name != Exists {
		return name
	}
	return strconv.Quote(name)
}

// Show returns a value for a list of changes, or "" if it is empty. Different values have different texts.
func Show[T any](value T) string {
	switch v := reflect.ValueOf(value); {
	case v.IsZero(), (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0:
		return ""
	case v.Kind() == reflect.String:
		var compact bytes.Buffer
		if text := strings.TrimSpace(v.String()); strings.HasPrefix(text, "{") && json.Compact(&compact, []byte(text)) == nil {
			return compact.String()
		}
		return Quoted(v.String())
	}
	raw, _ := json.Marshal(value) // all types of a document can be encoded
	return string(raw)
}

// Choose replaces a value by the choice that it is in any letter case. "" is a choice only if it is listed.
func Choose(what string, value *string, choices ...string) error {
	i := slices.IndexFunc(choices, func(choice string) bool { return strings.EqualFold(choice, *value) })
	if i < 0 {
		return fmt.Errorf("%s is %q: choose from %s", what, *value, strings.TrimPrefix(strings.Join(choices, ", "), ", "))
	}
	*value = choices[i]
	return nil
}

// Hide replaces two secrets by texts that say only whether they are set, and whether they differ.
func Hide(old, wanted *string) {
	switch {
	case *wanted == "":
	case *old != "" && *old != *wanted:
		*wanted = "(another secret)"
	default:
		*wanted = Hidden
	}
	if *old != "" {
		*old = Hidden
	}
}

var sizeSyntax = regexp.MustCompile(`^\+?([0-9]*\.?[0-9]+) *(?:([KMGTP])I?)?B?$`)

// ParseSize reads a number of bytes, whose unit is a power of 1024.
func ParseSize(text string) (int64, error) {
	m := sizeSyntax.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(text)))
	if m == nil || m[2] == "" && strings.Contains(m[1], ".") {
		return 0, fmt.Errorf("%q is not a size; write whole bytes, or a number with K, M, G, T or P, such as 1.5G", text)
	}
	whole, fraction, _ := strings.Cut(m[1], ".")
	n, _ := new(big.Int).SetString(whole+fraction, 10) // digits only
	if m[2] != "" {
		n.Lsh(n, 10*uint(1+strings.Index("KMGTP", m[2])))
	}
	n.Quo(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(len(fraction))), nil))
	if !n.IsInt64() {
		return 0, fmt.Errorf("the size %q is too large", text)
	}
	return n.Int64(), nil
}
