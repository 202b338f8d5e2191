package pipeline

import (
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount may have accepted writes to a file before that was locked. A succession makes a copy the locked
// version, so that the file can take them as the next one. See DESIGN.md, "A lock on an open file".

// needsSuccession reports whether a transition asks for one, and its file is locked.
func (r rules) needsSuccession(t *transition) bool {
	return t.succeeds && t.versioning != nil && t.file != nil && t.file.Type == object.TypeRegular &&
		t.file.Retain.Holds(r.earliest, false) && member.SavesVersion(t.versioning, t.file)
}

// checkSuccession refuses a succession that would unlock the version of another key.
func (r rules) checkSuccession(t *transition) error {
	if r.needsSuccession(t) && t.file.Nlink != 1 {
		return object.Errorf(object.KindNotSupported, "the object is locked and has several links, so it cannot get a new version in place: write a new file")
	}
	return nil
}

// planSuccession saves a locked file under its own version ID, and gives it a later one.
func (r rules) planSuccession(t *transition) (e effects) {
	if !r.needsSuccession(t) {
		return e
	}
	r.save(t, &e)
	after := newest(t, &e)
	e.copied, e.birth = true, &namespace.Reborn{After: after, Btime: max(r.now, after+1)}
	return e
}
