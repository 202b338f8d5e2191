package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// A reader must check for a whole claim in the view that shows the record. So a view notes what may be
// claimed of the records that it decodes. That costs nothing for a file that was never claimed.

// HeldClaim is a whole claim, and the inode in whose record it is.
type HeldClaim struct {
	On     object.InodeID
	Holder HolderID
}

// pointer is the anchor of a file, and the file's bucket.
type pointer struct{ anchor, bucket object.InodeID }

// claimNotes are about the records that a view has decoded.
type claimNotes struct {
	own      map[object.InodeID]HolderID
	pointers map[pointer]bool
}

// decodeNoting is decodeInode, and notes what TakeClaims needs.
func (v *View) decodeNoting(b []byte) (*object.Inode, error) {
	n, claim, anchor, err := decodeClaimed(b)
	if err != nil {
		return nil, err
	}
	if claim.Whole {
		if v.notes.own == nil {
			v.notes.own = map[object.InodeID]HolderID{}
		}
		v.notes.own[n.ID] = claim.Holder
	}
	if anchor != 0 {
		if v.notes.pointers == nil {
			v.notes.pointers = map[pointer]bool{}
		}
		v.notes.pointers[pointer{anchor, n.Home()}] = true
	}
	return n, nil
}

// TakeClaims returns the whole claims over the inodes that the view has read since the last call.
func (v *View) TakeClaims() (claims []HeldClaim, _ error) {
	notes := v.notes
	v.ForgetClaims()
	for id, holder := range notes.own {
		claims = append(claims, HeldClaim{id, holder})
	}
	for p := range notes.pointers {
		claim, bucket, err := v.wholeClaim(p.anchor)
		if err != nil {
			return nil, err
		}
		if claim.Whole && bucket == p.bucket {
			claims = append(claims, HeldClaim{p.anchor, claim.Holder})
		}
	}
	return claims, nil
}

// ForgetClaims keeps the inodes that the view has read so far out of the next TakeClaims.
func (v *View) ForgetClaims() { v.notes = claimNotes{} }

// wholeClaim returns a directory's claim and bucket if that claim is whole, and otherwise zeros.
func (v *View) wholeClaim(dir object.InodeID) (_ Claim, bucket object.InodeID, _ error) {
	if v.names.isUnclaimed(v.round, dir) {
		return Claim{}, 0, nil
	}
	b, ok, err := v.dirRecord(dir)
	if err != nil || !ok {
		return Claim{}, 0, err
	}
	n, claim, _, err := decodeClaimed(b)
	if err != nil {
		return Claim{}, 0, errUnreadable(inodeKey(dir), err)
	}
	if !claim.Whole {
		v.names.keepUnclaimed(v.round, dir)
		return Claim{}, 0, nil
	}
	return claim, n.Home(), nil
}
