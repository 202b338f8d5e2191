package model

import (
	"slices"
)

// This file has the rules of "Versions" in docs/use/s3.md. They say which versions must exist. The product
// may keep more, such as one under a name that the model takes for temporary.
//
// A version that can no longer change is looked up in the next audit at once. That rules a wrong order of
// calls out early, and keeps it out of the state.

// anyKey is the key of a version whose directory may move, and take it along.
const anyKey = "*"

// versionKey returns where the versions of a name will be.
func (t *state) versionKey(at name) string {
	for _, dir := range FixedDirs {
		if fixed, _ := t.resolve(dir + at.name); fixed == at {
			return dir + at.name
		}
	}
	return anyKey
}

// hasVersion is true for a tree whose versions were not read. A new file and its first content are one
// version, so an empty one may be missing.
func (t *Tree) hasVersion(key, data string) bool {
	return t == nil || t.Versions == nil || data == "" || key == anyKey && t.Has(data) || slices.Contains(t.Versions[key], data)
}

// isSaved reports whether a file that loses a name is a version there as it is now, or need not be. A mount
// may never send a file that it removes from its queue.
func (t *state) isSaved(s *step, at name, n node) bool {
	return !s.Versioned || n.Type != Regular || n.Number == 0 && s.stamp != 0 || s.nextAudit.hasVersion(t.versionKey(at), n.Data)
}

// keepContent reports whether a file that is opened for writing under its only name was saved.
func (t *state) keepContent(s *step, at name, file id) bool {
	n := t.nodes[file]
	return !s.Versioned || t.names[at] != file || n.Links != 1 || s.nextAudit.hasVersion(t.versionKey(at), n.Data)
}

// noteAudits gives each step the first versions that were read after it, unless a Reset comes first. The
// steps are in order.
func noteAudits(steps []*step) {
	var next *step
	for _, s := range slices.Backward(steps) {
		switch {
		case s.Op == Reset:
			next = nil
		case s.Op == Audit && s.Tree.Versions != nil:
			next = s
		case next != nil:
			s.nextAudit = next.Tree
		}
	}
}
