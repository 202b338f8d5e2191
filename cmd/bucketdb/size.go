package main

import (
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// size is a flag that counts bytes: 4194304, 4M, 4Mi, 4MiB and 4MB are the same. Units are powers
// of 1024. A fraction, as in 1.5G, is rounded down to whole bytes.
type size int64

var sizeSyntax = regexp.MustCompile(`^\+?([0-9]*\.?[0-9]+) *(?:([KMGTP])I?)?B?$`)

// Set reads a size, as pflag.Value.
func (s *size) Set(text string) error {
	m := sizeSyntax.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(text)))
	if m == nil || m[2] == "" && strings.Contains(m[1], ".") {
		return fmt.Errorf("%q is not a size; write whole bytes, or a number with K, M, G, T or P, such as 1.5G", text)
	}
	whole, fraction, _ := strings.Cut(m[1], ".")
	n, _ := new(big.Int).SetString(whole+fraction, 10) // digits only
	if m[2] != "" {
		n.Lsh(n, 10*uint(1+strings.Index("KMGTP", m[2])))
	}
	n.Quo(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(len(fraction))), nil))
	if !n.IsInt64() {
		return fmt.Errorf("the size %q is too large", text)
	}
	*s = size(n.Int64())
	return nil
}

// Type is the word in the help text, as pflag.Value.
func (s *size) Type() string { return "SIZE" }

// String writes what Set reads, in the largest unit that is exact.
func (s *size) String() string {
	n := int64(*s)
	for i, unit := range []string{"T", "G", "M", "K"} {
		if shift := uint(40 - 10*i); n != 0 && n%(1<<shift) == 0 {
			return strconv.FormatInt(n>>shift, 10) + unit
		}
	}
	return strconv.FormatInt(n, 10)
}
