package policy

import (
	"slices"
	"strings"
)

// quoteByte makes the next byte of a pattern literal. Policies are UTF-8, so they never contain it.
const quoteByte = 0xff

// variableKeys are the condition keys that can be variables. All have short values, which bounds the
// cost of matching.
func variableKeys() []string {
	return []string{"aws:username", "aws:userid", "aws:principalarn", "aws:principaltype", "aws:sourceip"}
}

func hasVariable(s string) bool { return strings.Contains(s, "${") }

// variable is ${KEY} or ${KEY, 'DEFAULT'}. One of ${*}, ${?} and ${$} has only a default.
type variable struct {
	key, fallback string
	hasFallback   bool
}

// cutVariable splits s around its first variable, which it must have.
func cutVariable(s string) (before string, v variable, after string, err error) {
	before, rest, _ := strings.Cut(s, "${")
	inner, after, closed := strings.Cut(rest, "}")
	if !closed {
		return "", v, "", invalid("a variable lacks its closing }")
	}
	if inner == "*" || inner == "?" || inner == "$" {
		return before, variable{fallback: inner, hasFallback: true}, after, nil
	}
	key, fallback, hasFallback := strings.Cut(inner, ",")
	v = variable{key: strings.ToLower(strings.TrimSpace(key)), hasFallback: hasFallback}
	if !slices.Contains(variableKeys(), v.key) {
		return "", v, "", invalid("the variable %q is not supported; the variables are %s", key, strings.Join(variableKeys(), ", "))
	}
	if hasFallback {
		fallback, opened := strings.CutPrefix(strings.TrimSpace(fallback), "'")
		if v.fallback, closed = strings.CutSuffix(fallback, "'"); !opened || !closed {
			return "", v, "", invalid("the default of the variable %q needs single quotes", key)
		}
	}
	return before, v, after, nil
}

func checkVariables(s string) (err error) {
	for hasVariable(s) && err == nil {
		_, _, s, err = cutVariable(s)
	}
	return err
}

// expand replaces the variables of s by the request's values; in a pattern, these match literally.
// It reports false if a variable has no value, in which case s matches nothing.
func (r *Request) expand(s string, pattern bool) (string, bool) {
	if !hasVariable(s) {
		return s, true
	}
	var out []byte
	for hasVariable(s) {
		before, v, after, err := cutVariable(s)
		value, known := v.fallback, v.hasFallback
		if values := r.values(v.key); len(values) > 0 {
			value, known = values[0], true
		}
		if err != nil || !known {
			return "", false
		}
		out, s = append(out, before...), after
		for _, b := range []byte(value) {
			if pattern {
				out = append(out, quoteByte)
			}
			out = append(out, b)
		}
	}
	return string(out) + s, true
}
