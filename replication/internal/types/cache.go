package types

import (
	lru "github.com/hashicorp/golang-lru/v2"
)

// NewCache returns a cache of at most size entries that evicts the least recently used one. It is
// safe for concurrent use.
func NewCache[K comparable, V any](size int) *lru.Cache[K, V] {
	c, err := lru.New[K, V](size)
	if err != nil {
		panic(err) // size is not positive
	}
	return c
}
