package meta

import "github.com/skshohagmiah/bucketdb/storage/internal/ordered"

// entry is one change that Badger does not have yet. It is never modified, only replaced.
type entry struct {
	key     string
	value   []byte
	deleted bool
	txn     uint64 // the number of the Txn that made it
}

// entryOverhead is what Badger adds to a key and its value in its own count of a
// batch (version, meta bytes), rounded up.
const entryOverhead = 16

func (e entry) size() int { return len(e.key) + len(e.value) + entryOverhead }

// overlay is a set of changes in key order. A nil overlay is empty. Any number of goroutines may
// read one that no longer changes, also while one of them forks it.
type overlay struct {
	tree ordered.Set[entry]
	gaps *gaps // in what the changes and their base amount to
	puts int   // counts calls of put
}

// overlayDegree keeps nodes small, since a fork copies each node that it changes.
const overlayDegree = 4

// fork returns a copy, in constant time.
func (o *overlay) fork() *overlay {
	if o != nil {
		return &overlay{tree: o.tree.Copy(), gaps: o.gaps.fork()}
	}
	less := func(a, b entry) bool { return a.key < b.key }
	return &overlay{tree: ordered.NewSet(less, overlayDegree), gaps: &gaps{}}
}

func (o *overlay) get(key string) (entry, bool) {
	if o == nil {
		return entry{}, false
	}
	return o.tree.Get(entry{key: key})
}

func (o *overlay) put(e entry) {
	if !e.deleted {
		o.gaps.exclude(e.key)
	}
	o.tree.Set(e)
	o.puts++
}

// from returns the first entry at or after key.
func (o *overlay) from(key string) (first entry, ok bool) {
	return o.tree.Ceiling(entry{key: key})
}

// below returns the last entry before key, or the last of all when open.
func (o *overlay) below(key string, open bool) (last entry, ok bool) {
	if open {
		return o.tree.Max()
	}
	return o.tree.Lower(entry{key: key})
}
