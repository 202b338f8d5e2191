package inodes

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// save records a node's names and last attributes. The caller holds the lock.
func (t *Table) save(ino object.InodeID) {
	n := t.m[ino]
	if t.Journal == nil || n == nil {
		return
	}
	v := &t.saved
	*v = journal.Inode{ID: ino, Names: v.Names[:0], Versioned: n.versioned, Displaced: n.name != nil && t.names[*n.name] != ino}
	for _, at := range [...]*object.Spot{n.name, n.altName} {
		if at != nil {
			v.Names = append(v.Names, *at)
		}
	}
	if last := n.last; last != nil {
		v.Type, v.Mode, v.UID, v.GID = last.Type, last.Mode, last.UID, last.GID
	}
	t.Journal.Put(&n.record, v)
}

// Adopt counts references that the frontend has got from an earlier worker. Its pages and its size may be
// of any version.
func (t *Table) Adopt(ino object.InodeID, lookups uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.ensure(ino)
	n.lookups, n.sizeVersion = n.lookups+lookups, 0
}

// Inherit restores what the journal has of the inodes that are adopted or open.
func (t *Table) Inherit() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for record, v := range journal.Inherited[journal.Inode](t.Journal) {
		n := t.m[v.ID]
		if n == nil {
			t.Journal.Remove(&record)
			continue
		}
		if n.record, n.versioned = record, v.Versioned; v.Type != 0 {
			n.last = &object.Inode{ID: v.ID, Type: v.Type, Mode: v.Mode, UID: v.UID, GID: v.GID}
		}
		if len(v.Names) > 0 {
			if n.name = &v.Names[0]; !v.Displaced {
				t.names[*n.name] = v.ID
			}
		}
		if len(v.Names) > 1 {
			n.altName = &v.Names[1]
		}
	}
}
