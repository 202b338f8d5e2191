// Package namehash has the hash by which a split directory divides its names. It is part of the format.
package namehash

import (
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Of hashes a name. All noncurrent versions of a key get one hash.
func Of(name string) uint64 {
	stem, _, _ := strings.Cut(name, "\x00")
	return xxhash.Sum64String(stem)
}
