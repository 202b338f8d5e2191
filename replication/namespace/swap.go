package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// names are the stored names of a swap's entry before and after it.
func (h *Swap) names() (from, to string) {
	return storedName(h.Name, h.Type), storedName(h.Name, h.ToType)
}

func (s *state) markSwap(h *Swap, ref *TxRef) *Result {
	from, to := h.names()
	if from != to {
		if e := s.dentry(h.Dir, to); e != nil && e.Tx != nil {
			return meet(e.Tx)
		} else if e != nil {
			return failf(object.KindExists, "a file and a directory have the name %q: remove one of them first", h.Name)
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
	}
	return &Result{}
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
		s.putDentry(d, h.Name, dentryRec{Inode: h.To, Type: h.ToType, In: h.Counted}, nil)
		s.touchDir(d, subdirs(h.ToType)-subdirs(h.Type), h.Explicit)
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
