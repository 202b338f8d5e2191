package namespace

import (
	"cmp"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Encrypt exchanges the content of a file for a staged one that has the same bytes, encrypted. The file
// keeps its ETag and its times. Since formats.EncryptedArrivals.
type Encrypt struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	// Version is that of the content which was read. If the file has changed, it is refused.
	Version uint64      `cbor:"2,keyasint"`
	Body    Body        `cbor:"3,keyasint"`
	SSE     *object.SSE `cbor:"4,keyasint"`
}

func (s *state) encrypt(c *Encrypt) *Result {
	r, bad := s.regular(c.Inode)
	if bad = cmp.Or(bad, s.checkBody(&c.Body)); bad != nil {
		return bad
	}
	if r.I.Version != c.Version {
		return failf(object.KindConflict, "a file was written while it was being encrypted for its new bucket: try again")
	}
	s.unshare(r, everything(), everything()...)
	s.leaveSuccessor(r, 0)
	if r.I.Inline {
		s.setInline(r, nil)
	} else if !r.I.Content.IsZero() {
		s.retire(r, garbageContent)
	}
	r.I.ETagValue = r.I.ETag()
	r.I.Version, r.I.SSE = s.index, c.SSE
	if s.attach(&r.I, &c.Body); c.Body.Staged && (c.Body.Mixed || c.Body.Made != r.I.Scheme) {
		s.stray(r.I.ID)
	}
	s.changed(r)
	return &Result{}
}
