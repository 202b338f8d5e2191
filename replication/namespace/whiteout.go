package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// This file has the whiteout that a rename leaves at its source. See ../internal/tree/DESIGN.md,
// "Whiteouts".

// CreatesInode reports whether preparing the operation creates an inode that a quota may refuse.
func (h Half) CreatesInode() bool {
	return h.Birth != nil || h.Moving != nil && h.Moving.Whiteout != nil || h.SaveFile != nil && h.SaveFile.Attrs.Provisional
}

// prepareWhiteout creates the whiteout and records its ID in h. It returns a refusal, having changed
// nothing, or nil.
func (s *state) prepareWhiteout(h *Moving, dir *inodeRec, ref *TxRef) *Result {
	isDir := h.Type == object.TypeDirectory
	if isDir {
		if bad := s.checkOtherTypeFree(h.Dir, h.Name, h.Whiteout.Type); bad != nil {
			return bad
		}
	}
	node := h.Whiteout
	node.ID, node.Version, node.Change, node.Nlink = s.newID(), s.index, s.index, 1
	node.Inherit(&dir.I, 0)
	node.Scheme, node.Bucket = dir.I.Scheme, s.home(dir)
	s.storeNew(node, &Body{}, s.spotIn(dir, h.Name))
	if isDir {
		s.storeNewDentry(dir, h.Name, dentryRec{Inode: node.ID, Type: node.Type, Tx: ref})
		s.noteName(dir, h.Name)
	}
	return nil
}

// commitWhiteout gives the whiteout the name that the moved entry has just lost.
func (s *state) commitWhiteout(h *Moving, dir *inodeRec) {
	s.putDentry(dir, h.Name, dentryRec{Inode: h.Whiteout.ID, Type: h.Whiteout.Type}, nil)
	s.unsettled(h.Whiteout)
}

// abortWhiteout undoes prepareWhiteout.
func (s *state) abortWhiteout(h *Moving) {
	if h.Type == object.TypeDirectory {
		s.drop(dentryKey(h.Dir, h.Name))
	}
	if r := s.inode(h.Whiteout.ID); r != nil {
		s.dropInode(r)
	}
}
