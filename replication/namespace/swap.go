package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// names are the stored names of a swap's entry before and after it.
func (h *Swap) names() (from, to string) {
	return storedName(h.Name, h.Type), storedName(h.Name, h.ToType)
}

func (s *state) markSwap(h *Swap, ref *TxRef) *Result {
	from, to := h.names()
	if from != to {
		if bad := s.checkOtherTypeFree(h.Dir, h.Name, h.ToType); bad != nil {
			return bad
		}
	}
	if dir := s.inode(h.Dir); dir != nil {
		if bad := s.checkCounted(h.ToType, h.Counted, dir); bad != nil {
			return bad
		}
	}
	if bad := s.markMoving(&Moving{Dir: h.Dir, Name: h.Name, Type: h.Type, Inode: h.Inode, In: h.In}, ref); bad.Failed {
		return bad
	}
	dir := s.inode(h.Dir)
	if dir == nil { // the store has failed
		return &Result{}
	}
	s.arrive(0, dir)
	if from != to {
		s.storeNewDentry(dir, to, dentryRec{Inode: h.To, Type: h.ToType, Tx: ref})
		if dir.I.IsFragmented() {
			s.noteName(dir, to)
			s.storeInode(dir)
		}
	}
	return &Result{}
}

// checkOtherTypeFree refuses to turn a directory's name into a file's, or the reverse, if an entry of
// the new type has that name already.
func (s *state) checkOtherTypeFree(dir object.InodeID, name string, to object.FileType) *Result {
	switch e := s.dentry(dir, storedName(name, to)); {
	case e == nil:
		return nil
	case e.Tx != nil:
		return meet(e.Tx)
	}
	return failf(object.KindExists, "a file and a directory have the name %q: remove one of them first", name)
}

func (s *state) finishSwap(h *Swap, c *Finish) {
	from, to := h.names()
	e := s.dentry(h.Dir, from)
	if e == nil || e.Tx == nil || e.Tx.ID != c.Tx {
		return
	}
	if !c.Committed {
		e.Tx = nil
		s.store(dentryKey(h.Dir, from), e)
		if from != to {
			s.drop(dentryKey(h.Dir, to))
		}
		return
	}
	if d := s.inode(h.Dir); d != nil { // a directory with an entry cannot have been removed
		s.preserveDentry(d, from, e)
		if from != to {
			s.drop(dentryKey(h.Dir, from))
		}
		s.putDentry(d, h.Name, dentryRec{Inode: h.To, Type: h.ToType, In: h.Counted, Renamed: s.renameStamp(h.Renamed)}, nil)
		s.touchDir(d, subdirs(h.ToType)-subdirs(h.Type), h.Explicit)
		if h.Notices != nil {
			s.noted(*h.Notices, &Result{})
		}
		if s.counting && h.ToType != object.TypeDirectory {
			s.follow(h.To, d, nil, 0)
		}
	}
}

// subdirs is what an entry of a type counts for in its directory's links.
func subdirs(t object.FileType) int {
	if t == object.TypeDirectory {
		return 1
	}
	return 0
}
