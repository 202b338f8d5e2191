package namespace

// MakeDir creates a directory in the partition of its name. It does in one entry what a transaction
// of Birth and Name does. Since formats.LocalMkdir.
type MakeDir struct {
	Birth Birth     `cbor:"1,keyasint"`
	Name  PutDentry `cbor:"2,keyasint"` // its Inode is filled in when applied
}

func (c *MakeDir) footprint() footprint { return c.Name.footprint() }

func (s *state) makeDir(c *MakeDir) *Result {
	born := s.birth(&c.Birth)
	if born.Failed {
		return born
	}
	c.Name.Inode = born.Inode.ID
	r := s.decideName(&c.Name, &TxID{})
	if s.finishBirth(&c.Birth, &Finish{Committed: !r.Failed}); !r.Failed {
		r.Inode = born.Inode
	}
	return r
}
