package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A step of a mount's log is applied later than its program has made the call. So it brings the time of that
// call, and conditions on what the mount saw. All of it is since formats.QueuedLog. See
// fs/internal/queue/DESIGN.md.

// Call goes with every entry, step of a batch and participant operation that applies a queued step. Each
// evaluates the conditions on the inodes of its own partition.
type Call struct {
	// At becomes the mtime of a directory whose names change, and Ctime the ctime of all that changes. Either
	// may be 0 for the entry's own time.
	At        int64       `cbor:"1,keyasint,omitempty"`
	Ctime     int64       `cbor:"2,keyasint,omitempty"`
	Untouched []Untouched `cbor:"3,keyasint,omitempty"`
	Alike     *Alike      `cbor:"4,keyasint,omitempty"`
}

// Untouched is the condition that an inode has a name, and that no other client has changed it after the entry
// Seen.
type Untouched struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Seen  uint64         `cbor:"2,keyasint,omitempty"`
	// Bytes, if set, is all that counts: from and to.
	Bytes *[2]int64 `cbor:"3,keyasint,omitempty"`
	// Permissions says that the mode and the owner count besides Bytes. Since formats.Rules25.
	Permissions bool `cbor:"4,keyasint,omitempty"`
}

// Alike is the condition that the inodes of a step are in this bucket only, and have this storage scheme. A
// file can then get and lose names in other partitions without a change of its label. If it fails, the step
// has to be applied alone.
type Alike struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	Scheme object.Scheme  `cbor:"2,keyasint,omitempty"`
}

// check evaluates the condition on an inode's record, which is nil if it is gone.
func (c *Untouched) check(r *inodeRec, a Author) *Result {
	var within *Piece
	if c.Bytes != nil {
		within = &Piece{c.Bytes[0], c.Bytes[1]}
	}
	switch {
	case r == nil || r.I.Nlink == 0:
		return failf(object.KindStale, "another client has removed inode %s since the call was queued", c.Inode)
	case c.Permissions && len(r.PermissionTrail.byOthers(a, c.Seen)) > 0:
		return failf(object.KindConflict, "another client has set the mode or the owner of inode %s since the call was queued", c.Inode)
	case !r.changedByOthers(a, c.Seen, within):
		return nil
	case within != nil:
		return failf(object.KindConflict, "another client has written the same bytes of inode %s since the call was queued", c.Inode)
	}
	return failf(object.KindConflict, "another client has changed inode %s since the call was queued", c.Inode)
}

// CheckUntouched evaluates a condition on an inode of the partition, for an author.
func (v *View) CheckUntouched(c Untouched, a Author) error {
	r := new(inodeRec)
	found, err := v.load(inodeKey(c.Inode), r)
	if bad := c.check(valueIf(found, r), a); err == nil && bad != nil {
		return bad.Err()
	}
	return err
}

// beginCall makes c the call that is being applied, and evaluates its conditions. c may be nil. others are
// further inodes for Call.Alike.
func (s *state) beginCall(c *Call, others ...object.InodeID) *Result {
	if s.call = c; c == nil {
		return nil
	}
	var r *inodeRec
	for i := range c.Untouched {
		u := &c.Untouched[i]
		if u.Inode.Partition() != s.part {
			continue
		}
		if r == nil || r.I.ID != u.Inode {
			r = s.inode(u.Inode)
		}
		if bad := cmp.Or(u.check(r, s.author()), s.checkAlike(c.Alike, r)); bad != nil {
			return bad
		}
	}
	if c.Alike != nil && slices.ContainsFunc(others, func(id object.InodeID) bool { return s.checkAlike(c.Alike, s.inode(id)) != nil }) {
		return errAlone()
	}
	return nil
}

func (s *state) checkAlike(c *Alike, r *inodeRec) *Result {
	if c == nil || r == nil {
		return nil
	}
	if m := s.labels(); r.I.Buckets != nil || r.I.Home() != c.Bucket || r.I.Scheme != c.Scheme || m.Started && m.Covers(c.Bucket) {
		return errAlone()
	}
	return nil
}

func errAlone() *Result {
	return &Result{Failed: true, Kind: object.KindConflict, Message: "the queued step has to be applied alone", Alone: true}
}

// ctime returns the time of what is being applied.
func (s *state) ctime() int64 {
	if s.call == nil {
		return s.now
	}
	return cmp.Or(s.call.Ctime, s.now)
}

// namesChangedAt returns the mtime of a directory whose names are being changed.
func (s *state) namesChangedAt() int64 {
	if s.call == nil {
		return cmp.Or(s.calledAt, s.now)
	}
	return cmp.Or(s.call.At, s.now)
}

// inodes returns those on which the call, which may be nil, has conditions.
func (c *Call) inodes() (f footprint) {
	for i := 0; c != nil && i < len(c.Untouched); i++ {
		f = append(f, c.Untouched[i].Inode)
	}
	return f
}

// bornHeld claims an inode that a queued step creates in a directory or fragment. Its trail has no item for
// earlier changes, so the holder's conditions hold from the index in its ID on.
func (s *state) bornHeld(r *inodeRec, anchor object.InodeID) {
	if r.I.IsDir() {
		r.Claim.Whole = true
	} else {
		r.MarkedIn = anchor
	}
	r.Trail = trail(nil).with(trailItem{author: s.author().name(), last: s.index}, s.protocol)
}
