// Package ordered makes sorted sets that are cheap to copy.
package ordered

import "github.com/tidwall/btree"

// Set is a B-tree without a lock. It is an interface for the same reason as cache.LRU: the compiler would
// compile the concrete type's methods again in each package that can reach it through fields.
type Set[T any] interface {
	Get(key T) (_ T, ok bool)
	Set(item T) (previous T, replaced bool)
	Delete(key T) (_ T, ok bool)
	Len() int
	Max() (_ T, ok bool)
	Items() []T
	Scan(visit func(T) bool)
	Ascend(from T, visit func(T) bool)

	// Ceiling, Floor and Lower return the nearest item at or after a key, at or before it, and before it.
	// They allocate nothing, unlike a closure that is passed through an interface.
	Ceiling(key T) (_ T, ok bool)
	Floor(key T) (_ T, ok bool)
	Lower(key T) (_ T, ok bool)
	// Copy shares the nodes until either set changes them. It counts as a change of the original.
	Copy() Set[T]
}

// NewSet returns an empty set. A degree of 0 is the library's default.
func NewSet[T any](less func(a, b T) bool, degree int) Set[T] {
	return tree[T]{btree.NewBTreeGOptions(less, btree.Options{Degree: degree, NoLocks: true})}
}

type tree[T any] struct{ *btree.BTreeG[T] }

func (t tree[T]) Copy() Set[T] { return tree[T]{t.BTreeG.Copy()} }

func (t tree[T]) Ceiling(key T) (found T, ok bool) {
	t.Ascend(key, func(item T) bool {
		found, ok = item, true
		return false
	})
	return found, ok
}

func (t tree[T]) Floor(key T) (found T, ok bool) {
	t.Descend(key, func(item T) bool {
		found, ok = item, true
		return false
	})
	return found, ok
}

func (t tree[T]) Lower(key T) (found T, ok bool) {
	t.Descend(key, func(item T) bool {
		if ok = t.Less(item, key); ok {
			found = item
		}
		return !ok
	})
	return found, ok
}
