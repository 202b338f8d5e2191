package escape

import "strings"

// Plain is the set of bytes that a format carries without escaping.
type Plain [256]bool

// PrintableExcept returns the set of printable ASCII characters that are not in special.
func PrintableExcept(special string) *Plain {
	var p Plain
	for c := byte(' '); c <= '~'; c++ {
		p[c] = strings.IndexByte(special, c) < 0
	}
	return &p
}

// Span returns the number of leading bytes of s that are in the set.
func (p *Plain) Span(s string) int {
	for i := range len(s) {
		if !p[s[i]] {
			return i
		}
	}
	return len(s)
}

// All reports whether all bytes of s are in the set.
func (p *Plain) All(s string) bool { return p.Span(s) == len(s) }
