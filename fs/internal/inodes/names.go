package inodes

import "github.com/skshohagmiah/bucketdb/storage/object"

// SetName records a name of the inode, and returns the name that it replaces, if any. Versions are
// stored by name, recalls invalidate by name, and path hints are names. With PathHints the previous
// name stays too, because a lookup sent before a rename may complete after it.
func (t *Table) SetName(ino object.InodeID, at object.Spot, versioned bool) (before *object.Spot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil {
		return nil
	}
	if n.versioned == versioned && n.name != nil && *n.name == at && t.names[at] == ino {
		return nil
	}
	n.versioned = versioned
	if n.name == nil || *n.name != at {
		t.unname(ino, n.altName)
		n.name, n.altName = &at, n.name
		if n.altName != nil && t.names[*n.altName] == ino {
			before = n.altName
		}
		if !t.PathHints {
			t.unname(ino, n.altName)
			n.altName = nil
		}
	}
	t.index(ino, at)
	return before
}

// index makes a name lead to an inode. The caller holds the lock.
func (t *Table) index(ino object.InodeID, at object.Spot) {
	displaced := t.names[at]
	if t.names[at] = ino; displaced != ino {
		t.save(displaced)
	}
	t.save(ino)
}

// NameOf returns the inode's recorded name, unless another inode has taken it.
func (t *Table) NameOf(ino object.InodeID) *object.Spot {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || n.name == nil || t.names[*n.name] != ino {
		return nil
	}
	return n.name
}

// HasName reports whether the frontend may have the name cached.
func (t *Table) HasName(at object.Spot) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.names[at] != 0
}

// unname removes a name from the index if it leads to ino. The caller holds the lock.
func (t *Table) unname(ino object.InodeID, at *object.Spot) {
	if at != nil && t.names[*at] == ino {
		delete(t.names, *at)
	}
}

// Rename applies a local rename, after which the frontend does not repeat the lookup.
func (t *Table) Rename(from, to object.Spot, exchange bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	moved, other := t.names[from], t.names[to]
	t.move(moved, from, to)
	if exchange {
		t.move(other, to, from)
	}
}

// move replaces one of the file's names. The caller holds the lock.
func (t *Table) move(ino object.InodeID, from, to object.Spot) {
	n := t.m[ino]
	if n == nil {
		return
	}
	t.unname(ino, &from)
	if *n.name != from {
		n.altName = n.name
	}
	if n.altName != nil && (*n.altName == from || *n.altName == to) {
		n.altName = nil
	}
	n.name = &to
	t.index(ino, to)
}

// Hints returns the names by which a node can find the file.
func (t *Table) Hints(ino object.InodeID) []object.Spot {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil {
		return nil
	}
	var hints []object.Spot
	for _, at := range [...]*object.Spot{n.name, n.altName} {
		if at != nil && at.Name != "" { // O_TMPFILE gives none
			hints = append(hints, *at)
		}
	}
	return hints
}

// BeginRename adds the destination of a rename in flight to the file's hints.
func (t *Table) BeginRename(from, to object.Spot, exchange bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	there := t.names[to]
	t.beginMove(t.names[from], from, to)
	if exchange {
		t.beginMove(there, to, from)
	}
}

// beginMove makes from the file's name and to its alternative. The caller holds the lock.
func (t *Table) beginMove(ino object.InodeID, from, to object.Spot) {
	n := t.m[ino]
	if n == nil {
		return
	}
	if *n.name != from {
		n.name, n.altName = n.altName, n.name
	}
	t.unname(ino, n.altName)
	n.altName = &to
	t.save(ino)
}

// SetDentry records where the frontend found a directory.
func (t *Table) SetDentry(ino object.InodeID, at object.Spot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.dentry, n.parent, n.parentAt = at, at.Dir, t.renames
	}
}

// HasDentry must be called for every event that links a name to an inode. It reports whether the
// frontend has already found the inode under that name.
func (t *Table) HasDentry(ino object.InodeID, at object.Spot) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || n.dentry == at {
		return n != nil
	}
	n.dentry, n.parent = object.Spot{}, 0 // it has moved
	return false
}

// LastName returns an inode's recorded name, or nil, and whether its bucket is versioned.
func (t *Table) LastName(ino object.InodeID) (at *object.Spot, versioned bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.name, n.versioned
	}
	return nil, false
}

// Path returns a directory's path below root, or below the highest ancestor whose name is unknown.
func (t *Table) Path(dir, root object.InodeID) (from object.InodeID, below string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for dir != root && len(below) < object.MaxPath { // outdated names could form a loop
		n := t.m[dir]
		if n == nil || n.dentry.Dir == 0 {
			break
		}
		dir, below = n.dentry.Dir, n.dentry.Name+"/"+below
	}
	return dir, below
}

// InvalidateParents must be called after a rename between two directories.
func (t *Table) InvalidateParents() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renames++
}

// Parent returns a directory's parent, or 0 if it may have moved, and the count to pass to
// SetParent.
func (t *Table) Parent(ino object.InodeID) (parent object.InodeID, renames uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil && n.parentAt == t.renames {
		parent = n.parent
	}
	return parent, t.renames
}

func (t *Table) SetParent(ino, parent object.InodeID, renames uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.parent, n.parentAt = parent, renames
	}
}

// VersionedAt returns the inode that SetName has recorded under a name as versioned, or 0.
func (t *Table) VersionedAt(at object.Spot) object.InodeID {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ino := t.names[at]; t.m[ino] != nil && t.m[ino].versioned {
		return ino
	}
	return 0
}
