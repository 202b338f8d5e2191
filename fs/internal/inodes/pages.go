package inodes

import (
	"math"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NoteEOF records that a version was read to its end.
func (t *Table) NoteEOF(ino object.InodeID, version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil {
		nd.eofVersion = nd.resolved.real(version)
	}
}

// FullyCachedVersion returns the version that the frontend has read through to the last page, or 0.
// The frontend may have evicted pages since.
func (t *Table) FullyCachedVersion(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil && nd.eofVersion == nd.pageVersion {
		return nd.pageVersion
	}
	return 0
}

// KeepPages records that the page cache and the frontend's size are of version from now on. It
// reports whether the pages already were.
func (t *Table) KeepPages(ino object.InodeID, version uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.ensure(ino)
	version = n.resolved.real(version)
	same := n.pageVersion == version && version != 0
	n.pageVersion, n.sizeVersion = version, version
	if !same {
		n.eofVersion = 0
	}
	return same
}

// AdvancePages records that a local change took the file and the page cache from one version to
// another, with no remote change in between. With from 0 the pages' version becomes unknown, and
// the next open drops them.
func (t *Table) AdvancePages(ino object.InodeID, from, to uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.advancePages(n.resolved.real(from), n.resolved.real(to))
	}
}

func (n *node) advancePages(from, to uint64) {
	if from == 0 || n.pageVersion != from {
		to = 0
	}
	if n.pageVersion = to; n.sizeVersion == from || to == 0 {
		n.sizeVersion = to
	}
}

// NoteSize records that the frontend may have the size of i's version.
func (t *Table) NoteSize(i *object.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[i.ID]; n != nil {
		n.sizeVersion = min(n.sizeVersion, i.Version)
	}
}

// HasSize reports whether the frontend is certain to have the size of i's version.
func (t *Table) HasSize(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	return n != nil && n.sizeVersion != 0 && n.sizeVersion == i.Version
}

// PageVersion returns the version in the page cache, or 0.
func (t *Table) PageVersion(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.pageVersion
	}
	return 0
}

// NoteRefreshed records that the frontend is being brought up to date with an inode's changes up to
// the given log index.
func (t *Table) NoteRefreshed(ino object.InodeID, change uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.refreshed = max(n.refreshed, change)
	}
}

// Refreshed returns the highest index passed to NoteRefreshed, or 0.
func (t *Table) Refreshed(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.refreshed
	}
	return 0
}

// Provisional is below the versions that a client gives to content which it has queued, and above all real ones.
const Provisional = 1 << 62

// resolution says what has become of a file's provisional versions. A call may still be carrying one.
type resolution struct{ provisional, version uint64 }

// real returns the real version for one that has been resolved, or 0 if it has none, and any other as it is.
func (r resolution) real(version uint64) uint64 {
	switch {
	case version < Provisional || version > r.provisional:
		return version
	case version == r.provisional:
		return r.version
	}
	return 0
}

// Resolve records that a provisional version has become a real one, or with 0 that it has not. It reports
// whether the frontend may have pages of the file.
func (t *Table) Resolve(ino object.InodeID, provisional, version uint64) (known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n != nil && provisional > n.resolved.provisional {
		r := resolution{provisional, version}
		n.resolved, n.pageVersion, n.eofVersion = r, r.real(n.pageVersion), r.real(n.eofVersion)
		if n.sizeVersion != math.MaxUint64 {
			n.sizeVersion = r.real(n.sizeVersion)
		}
	}
	return n != nil
}
