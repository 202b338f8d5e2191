package fs

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// called notes a name that leads to a file, for buckets that keep versions, which stand under names, while the kernel opens numbers; and for limited:
// there the name before counts, too, since a lookup can be answered after a rename that it was asked before.
// A lasting mount needs it to take the name back from the kernel (recall.go). It returns the name that is forgotten in its place, if any.
func (t *nodeTable) called(ino object.InodeID, at spot, keeps bool) (before *spot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil {
		return nil
	}
	n.keeps = keeps
	if n.name == nil || *n.name != at {
		t.uncall(ino, n.also)
		n.name, n.also = &at, n.name
		if !t.guided {
			if n.also != nil && t.names[*n.also] == ino {
				before = n.also
			}
			t.uncall(ino, n.also)
			n.also = nil
		}
	}
	t.names[at] = ino
	return before
}

// nameOf is the name that called has noted, unless another inode has taken it; inUse: it is a directory's, or an open file's.
func (t *nodeTable) nameOf(ino object.InodeID) (at *spot, inUse bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || n.name == nil || t.names[*n.name] != ino {
		return nil, false
	}
	return n.name, n.file != nil || n.last != nil
}

// named reports whether the kernel may know a name.
func (t *nodeTable) named(at spot) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.names[at] != 0
}

// uncall has a name lead to a file no more. The lock is held.
func (t *nodeTable) uncall(ino object.InodeID, at *spot) {
	if at != nil && t.names[*at] == ino {
		delete(t.names, *at)
	}
}

// renamed follows a rename that was made here: the kernel does not look the file up anew.
func (t *nodeTable) renamed(from, to spot, exchange bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	moved, other := t.names[from], t.names[to]
	t.move(moved, from, to)
	if exchange {
		t.move(other, to, from)
	}
}

// move gives a file another name instead of one that it had. The lock is held.
func (t *nodeTable) move(ino object.InodeID, from, to spot) {
	n := t.m[ino]
	if n == nil {
		return
	}
	t.uncall(ino, &from)
	if *n.name != from {
		n.also = n.name
	}
	if n.also != nil && (*n.also == from || *n.also == to) {
		n.also = nil
	}
	n.name, t.names[to] = &to, ino
}

// snap has a file's content kept as a version, where its bucket keeps them, before somebody opens it to change it.
func (f *filesystem) snap(ctx context.Context, ino object.InodeID) error {
	f.nodes.mu.Lock()
	var at *spot
	if nd := f.nodes.m[ino]; nd != nil && nd.keeps {
		at = nd.name
	}
	f.nodes.mu.Unlock()
	if at == nil {
		return nil
	}
	err := f.b.Snap(ctx, ino, at.dir, at.name)
	if gone(err) {
		return nil // its directory was removed or moved: under its new name it begins another history
	}
	return err
}
