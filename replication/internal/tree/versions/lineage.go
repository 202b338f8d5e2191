package versions

import (
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lineage decides how clients see the noncurrent versions of one key. What is stored differs from that:
// some versions are hidden, one may need an alias, and a missing key may lack its delete marker.
type Lineage struct {
	Versioning *control.Versioning
	Current    *object.Inode // nil if the key has no file
	// Before is the version that precedes the next one, or nil. Begun means that the key's latest
	// version has been shown.
	Before *object.Inode
	Begun  bool
}

// NewLineage returns the Lineage of a key before its newest noncurrent version. current may be nil.
func NewLineage(v *control.Versioning, current *object.Inode) Lineage {
	return Lineage{Versioning: v, Current: current, Before: current, Begun: current != nil}
}

// Shown is how clients see a noncurrent version.
type Shown struct {
	ID     string // "" if it is hidden
	Latest bool   // it is the marker that hides its key
	// Implied is the ID of a marker that is shown above it although none is stored, or "".
	Implied string
}

// Next takes a key's noncurrent versions, newest first, with their inodes.
func (l *Lineage) Next(k *Noncurrent, attr *object.Inode) (s Shown) {
	live := l.Current
	switch {
	case l.Before != nil && Hides(l.Before, attr):
		return s // a copy that still equals its original
	case live == nil || ID(NameOf(l.Versioning, live)) != ID(k.Name):
	case l.isNamesake(k, attr):
		l.Before = attr
		return Shown{ID: Alias(k.Name)}
	default:
		return s // left by an unfinished replacement or deletion
	}
	if s.ID = ID(k.Name); !l.Begun && !k.IsMarker() {
		s.Implied = ImpliedMarker(k)
	}
	if !k.IsMarkerAfter(live) { // the current file's copies sort below such a marker
		l.Before = attr
	}
	s.Latest, l.Begun = !l.Begun && k.IsMarker(), true
	return s
}

// isNamesake reports whether a version with the current file's ID is another object. A null version that
// was stored while versioning was suspended supersedes the earlier one.
func (l *Lineage) isNamesake(k *Noncurrent, attr *object.Inode) bool {
	live := l.Current
	return (!live.Null || live.Imported) && !k.IsMarker() && attr.ID != live.ID && attr.CopyOf != live.ID && attr.ETag() != live.ETag()
}

// IsMarkerAfter reports whether k is a delete marker that is younger than its key's current file.
func (k *Noncurrent) IsMarkerAfter(live *object.Inode) bool {
	return live != nil && k != nil && k.IsMarker() && k.Btime > live.Btime
}
