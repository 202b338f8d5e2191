package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the replicated part of exclusive delegations: claims on directories, and reserved
// inode IDs. See ../internal/mounts/delegations/DESIGN.md.

// HolderID identifies a mount as the holder of delegations.
type HolderID = object.ClientID

// Claim says that a holder may queue calls in a directory. Index is the entry that made it.
type Claim struct {
	Holder HolderID `cbor:"1,keyasint"`
	Index  uint64   `cbor:"2,keyasint"`
	// Batched means that it may queue mkdirs too.
	Batched bool `cbor:"3,keyasint,omitempty"`
	// Whole means that it may queue any change: of the inode, of its names, and of the files that are
	// MarkedIn it. Batched is set too. Since formats.QueuedLog.
	Whole bool `cbor:"4,keyasint,omitempty"`
}

// DelegatedPut extends a Put whose command names a holder.
type DelegatedPut struct {
	// ID is the new inode's, if not 0. It must be reserved for the holder.
	ID object.InodeID `cbor:"1,keyasint,omitempty"`
	// Attr is set on the file after it has inherited from the directory.
	Attr *NewAttr `cbor:"2,keyasint,omitempty"`
	// Claim claims the directory for the command's holder.
	Claim bool `cbor:"3,keyasint,omitempty"`
	// Reserve reserves this entry's other inode IDs for the holder.
	Reserve bool `cbor:"4,keyasint,omitempty"`
	// Batched means that the holder has shown the content already, as the version of the ID's birth.
	Batched bool `cbor:"5,keyasint,omitempty"`
	// Unfilled marks the name, because the holder may queue a Fill. Since formats.QueuedTrees.
	Unfilled bool `cbor:"6,keyasint,omitempty"`
	// Unbound is the holder's ID from before the upgrade was finished, for which ID may be reserved
	// instead. Since formats.BoundHolders.
	Unbound HolderID `cbor:"7,keyasint,omitzero"`
}

// NewAttr are attributes that were set between a file's creation and its commit.
type NewAttr struct {
	Mode  *uint32 `cbor:"1,keyasint,omitempty"`
	UID   *uint32 `cbor:"2,keyasint,omitempty"`
	GID   *uint32 `cbor:"3,keyasint,omitempty"`
	Atime *int64  `cbor:"4,keyasint,omitempty"`
	Mtime *int64  `cbor:"5,keyasint,omitempty"`
}

// setOnNew applies the attributes, which may be nil.
func (a *NewAttr) setOnNew(i *object.Inode) {
	if a == nil {
		return
	}
	if a.Mode != nil {
		i.Chmod(*a.Mode)
	}
	setIf(&i.UID, a.UID)
	setIf(&i.GID, a.GID)
	setIf(&i.Atime, a.Atime)
	setIf(&i.Mtime, a.Mtime)
}

func setIf[T any](dst, src *T) {
	if src != nil {
		*dst = *src
	}
}

// Unclaim ends the claims in some records of the partition.
type Unclaim struct {
	Claims []ClaimRef `cbor:"1,keyasint"`
}

// ClaimRef names the claim that the entry at Index made on a directory, or on a file by itself. Index 0 is any claim.
type ClaimRef struct {
	Dir   object.InodeID `cbor:"1,keyasint"`
	Index uint64         `cbor:"2,keyasint,omitempty"`
}

// maxReserved is how many ranges a holder keeps. It may still have an ID of the last but one.
const maxReserved = 2

// putDelegated applies c.Delegated to a new inode and its directory, which the caller stores. It is
// the last step of a Put that can fail.
func (s *state) putDelegated(c *Put, dir *inodeRec, node *object.Inode) *Result {
	d := c.Delegated
	if s.holder.IsZero() {
		return failf(object.KindInvalid, "a create under a delegation needs an idempotency token")
	}
	if bad := s.useIDs(d); bad != nil {
		return bad
	}
	if d.ID != 0 {
		node.ID = d.ID
		if c.Body.Size == 0 || d.Batched {
			node.Version = d.ID.Born() // as the holder has shown it
		}
	}
	if d.Claim && !dir.I.IsFragmented() {
		s.renewClaim(dir, false)
	}
	return nil
}

// useIDs spends d.ID and reserves this entry's IDs, as d asks. It returns a refusal, or nil.
func (s *state) useIDs(d *DelegatedPut) *Result {
	// The holder has a session record of its own, which outlives the mount's sessions, and expires
	// like any other.
	var session sessionRec
	s.load(sessionKey(s.holder), &session)
	session.Seen = max(session.Seen, s.now)
	if d.ID != 0 && !session.spend(d.ID) && !s.spendIn(d.Unbound, d.ID) && !s.spendIn(session.Bound, d.ID) {
		return failf(object.KindInvalid, "inode ID %s is used, or was not reserved for this holder", d.ID)
	}
	if d.Reserve {
		most := cmp.Or(valueIf(s.inRun, maxReservedByLog), maxReserved)
		kept := session.Reserved[max(0, len(session.Reserved)+1-most):]
		session.Reserved = append(kept, object.NewInodeID(s.part, s.index, 1))
		s.recordBound(d.Unbound)
	}
	if d.ID != 0 || d.Reserve {
		s.store(sessionKey(s.holder), &session)
	}
	return nil
}

// spendIn spends an ID that was reserved under the holder's other ID, on the other side of the end of
// the upgrade.
func (s *state) spendIn(other HolderID, id object.InodeID) bool {
	if other.IsZero() {
		return false
	}
	var session sessionRec
	if s.load(sessionKey(other), &session); !session.spend(id) {
		return false
	}
	session.Seen = max(session.Seen, s.now)
	s.store(sessionKey(other), &session)
	return true
}

// recordBound leads a node that has not seen the end of the upgrade yet to the holder's reserved IDs.
func (s *state) recordBound(unbound HolderID) {
	if unbound.IsZero() {
		return
	}
	var session sessionRec
	if s.load(sessionKey(unbound), &session); session.Bound != s.holder {
		session.Bound, session.Seen = s.holder, max(session.Seen, s.now)
		s.store(sessionKey(unbound), &session)
	}
}

// spend takes an ID, and those before it, out of its reserved range. It reports whether there is one.
func (r *sessionRec) spend(id object.InodeID) bool {
	i := slices.IndexFunc(r.Reserved, func(next object.InodeID) bool { return next <= id && sameBirth(next, id) })
	if i < 0 {
		return false
	}
	if r.Reserved[i] = id + 1; !sameBirth(id, id+1) {
		r.Reserved = slices.Delete(r.Reserved, i, i+1)
	}
	return true
}

// HasReservedUpTo reports whether any holder has inode IDs left that the entries up to an index reserved,
// or has made a whole claim in one of them. It may read all sessions of the partition.
func (v *View) HasReservedUpTo(index uint64) (found bool, err error) {
	return v.hasSession(func(s *sessionRec) bool {
		return len(s.Reserved) > 0 && s.Reserved[0].Born() <= index || s.hasClaimedUpTo(index)
	})
}

// HasClaimedUpTo is HasReservedUpTo for whole claims alone.
func (v *View) HasClaimedUpTo(index uint64) (found bool, err error) {
	return v.hasSession(func(s *sessionRec) bool { return s.hasClaimedUpTo(index) })
}

func (s *sessionRec) hasClaimedUpTo(index uint64) bool { return s.Claimed != 0 && s.Claimed <= index }

func (v *View) hasSession(fits func(*sessionRec) bool) (found bool, err error) {
	err = v.snap.Ascend([]byte{keySession}, []byte{keySession + 1}, func(_, b []byte) (bool, error) {
		var session sessionRec
		err := codec.dec.Unmarshal(b, &session)
		found = fits(&session)
		return !found, err
	})
	return found, err
}

func sameBirth(a, b object.InodeID) bool {
	return a.Partition() == b.Partition() && a.Born() == b.Born()
}

func (s *state) unclaim(c *Unclaim) *Result {
	for _, ref := range c.Claims {
		if d := s.inode(ref.Dir); d != nil && d.Claim.Index != 0 && (ref.Index == 0 || ref.Index == d.Claim.Index) {
			store := s.storeInode
			if d.Claim.Whole {
				store = s.storeClaim
			}
			d.Claim = Claim{}
			store(d)
		}
	}
	return &Result{}
}

// Claim returns the claim on a directory. It is zero if there is none, or no such directory.
func (v *View) Claim(dir object.InodeID) (Claim, error) {
	var r struct {
		Claim Claim `cbor:"12,keyasint"`
	}
	b, ok, err := v.dirRecord(dir)
	if err == nil && ok {
		if err := codec.dec.Unmarshal(b, &r); err != nil {
			return Claim{}, errUnreadable(inodeKey(dir), err)
		}
	}
	return r.Claim, err
}

// ClaimOver returns the claim under which a holder may have queued calls on an inode: that in its own
// record, or that on the directory in which the inode is marked.
func (v *View) ClaimOver(ino object.InodeID) (Claim, error) {
	var r struct {
		Claim    Claim          `cbor:"12,keyasint"`
		MarkedIn object.InodeID `cbor:"16,keyasint"`
	}
	if _, err := v.load(inodeKey(ino), &r); err != nil || r.MarkedIn == 0 || r.Claim.Index != 0 {
		return r.Claim, err
	}
	return v.Claim(r.MarkedIn)
}
