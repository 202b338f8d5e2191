package minioiam

import (
	"slices"
	"strings"
)

// In a pattern, * stands for any text and ? for any character.

// remainders returns the patterns of what may follow prefix in a text that matches pattern. prefix is ASCII.
// For "ph*/a" and "photos/" they are "*/a" and "a", because the star may go on past the slash.
func remainders(pattern, prefix string) (rest []string) {
	at := make([]bool, len(pattern)+1) // the offsets in pattern that the text so far can have reached
	at[0] = true
	for i := range len(prefix) {
		next := make([]bool, len(at))
		for p := range len(pattern) {
			switch {
			case !at[p]:
			case pattern[p] == '*':
				next[p], at[p+1] = true, true
			case pattern[p] == '?' || pattern[p] == prefix[i]:
				next[p+1] = true
			}
		}
		at = next
	}
	for p, reached := range at {
		if reached {
			rest = append(rest, pattern[p:])
		}
	}
	return rest
}

func matchesEmpty(pattern string) bool { return strings.Trim(pattern, "*") == "" }

// matches reports whether an ASCII text matches a pattern.
func matches(pattern, text string) bool {
	return slices.ContainsFunc(remainders(pattern, text), matchesEmpty)
}

// literalPrefix returns what precedes a pattern's first wildcard or variable.
func literalPrefix(pattern string) string {
	if i := strings.IndexAny(pattern, "*?$"); i >= 0 {
		return pattern[:i]
	}
	return pattern
}

// includes reports whether all that matches narrow is sure to match wide.
func includes(wide, narrow string) bool {
	prefix := literalPrefix(wide)
	return wide == narrow || wide == prefix+"*" && strings.HasPrefix(narrow, prefix)
}

// commonKeys returns patterns for the keys that match one pattern of each list. If it is not exact, some of those
// keys are left out.
func commonKeys(these, those []string) (common []string, exact bool) {
	exact = true
	for _, a := range these {
		for _, b := range those {
			switch x, y := literalPrefix(a), literalPrefix(b); {
			case includes(a, b):
				common = append(common, b)
			case includes(b, a):
				common = append(common, a)
			case x != a && strings.HasPrefix(y, x), y != b && strings.HasPrefix(x, y):
				exact = false
			}
		}
	}
	return common, exact
}
