package namespace

import (
	"cmp"
	"slices"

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
	r.I.Version, r.I.SSE, r.Encrypted = s.index, c.SSE, true
	if s.attach(&r.I, &c.Body); c.Body.Staged && (c.Body.Mixed || c.Body.Made != r.I.Scheme) {
		s.stray(r.I.ID)
	}
	s.changed(r)
	return &Result{}
}

// refusePlaintext refuses a write whose data was stored before its file was encrypted. The refusal is not
// stored for the token, so a retry can succeed.
func (r *inodeRec) refusePlaintext(c *Splice) *Result {
	if r.Encrypted && (len(c.Data) > 0 || slices.ContainsFunc(c.Extents, func(e object.Extent) bool { return e.Cipher == nil })) {
		return failf(object.KindUnavailable, "the file was encrypted during the write: send it again")
	}
	return nil
}
