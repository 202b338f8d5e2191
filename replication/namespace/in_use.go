package namespace

import (
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps requests by key from taking away a name that programs use. See "Names in use" in
// ../internal/tree/DESIGN.md. Since formats.Rules25.

// setsPermissions reports whether a client gives an inode a mode, an owner or a group.
func (c *SetAttr) setsPermissions() bool {
	return (c.Mode != nil || c.UID != nil || c.GID != nil) && !c.StaysImplicit
}

// keepPermissions makes an implicit directory explicit before its permissions change, since they would
// vanish with it. The caller stores r.
func (s *state) keepPermissions(r *inodeRec) *Result {
	if !r.I.Implicit || !formats.Rules25.In(s.protocol) {
		return nil
	}
	if r.Dead != nil {
		return meet(r.Dead)
	}
	r.I.Implicit = false
	return nil
}

// checkBeside refuses a new directory's name while a file has it that the proposer has not examined. The
// file's inode may be in another partition, so the result names it.
func (s *state) checkBeside(c *PutDentry) *Result {
	switch file := s.dentry(c.Dir, c.Name); {
	case file == nil:
		return nil
	case file.Tx != nil:
		return meet(file.Tx)
	case file.Inode != c.Beside:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "a file has the directory's name", Again: true, Elsewhere: file.Inode}
	}
	return nil
}
