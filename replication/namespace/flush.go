package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Flush is the condition of an entry that applies changes which a mount has buffered: since the entry Seen,
// no other client has removed the file, or changed what the flush replaces. Since formats.Rules25. See "Late
// writes" in fs/DESIGN.md.
type Flush struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Seen  uint64         `cbor:"2,keyasint"`
	// Bytes are the ranges that it overwrites or cuts off: from and to.
	Bytes [][2]int64 `cbor:"3,keyasint,omitempty"`
	// Permissions says that it sets the mode or the owner.
	Permissions bool `cbor:"4,keyasint,omitempty"`
}

// refuseOvertaken evaluates a Flush, which may be nil. The operation reports a file that is gone.
func (s *state) refuseOvertaken(c *Flush) *Result {
	if c == nil || c.Inode.Partition() != s.part {
		return nil
	}
	r := s.inode(c.Inode)
	if r == nil {
		return nil
	}
	others := r.Trail.byOthers(s.author(), c.Seen)
	overlaps := func(item trailItem) bool {
		return slices.ContainsFunc(c.Bytes, func(b [2]int64) bool { return item.written.overlaps(Piece{b[0], b[1]}) })
	}
	switch {
	case len(others) == 0:
	case r.I.Nlink == 0:
		return failf(object.KindOvertaken, "another client has removed or replaced the file since the data was written")
	case slices.ContainsFunc(others, overlaps):
		return failf(object.KindOvertaken, "another client has changed the same bytes since the data was written")
	case c.Permissions && len(r.PermissionTrail.byOthers(s.author(), c.Seen)) > 0:
		return failf(object.KindOvertaken, "another client has set the mode or the owner since the data was written")
	}
	return nil
}
