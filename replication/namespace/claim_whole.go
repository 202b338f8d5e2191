package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file makes whole claims, under which a holder may queue any change. All of it is since
// formats.QueuedLog. See fs/internal/queue/DESIGN.md.

// MaxClaimedInodes bounds the inodes of one TakeClaims.
const MaxClaimedInodes = 1024

// TakeClaims claims inodes of the partition for the command's holder.
type TakeClaims struct {
	Groups []ClaimGroup `cbor:"1,keyasint"`
}

// ClaimGroup is what one partition has of a directory and its files.
type ClaimGroup struct {
	Dir    object.InodeID `cbor:"1,keyasint"`
	Bucket object.InodeID `cbor:"2,keyasint"`
	// Anchors are the directory or, if it is Split, its parts. They are claimed all or none, and the
	// Files then point to them. Without anchors, each file gets a claim in its own record.
	Anchors []object.InodeID `cbor:"3,keyasint,omitempty"`
	Split   bool             `cbor:"4,keyasint,omitempty"`
	Files   []object.InodeID `cbor:"5,keyasint,omitempty"`
}

// Unclaimed is what a TakeClaims has refused of the group at an index.
type Unclaimed struct {
	Group int              `cbor:"1,keyasint"`
	All   bool             `cbor:"2,keyasint,omitempty"`
	Files []object.InodeID `cbor:"3,keyasint,omitempty"`
	// Apart are claimed, but in their own records although the group has anchors.
	Apart []object.InodeID `cbor:"4,keyasint,omitempty"`
}

func (c *TakeClaims) footprint() (f footprint) {
	for _, g := range c.Groups {
		f = append(append(f, g.Anchors...), g.Files...)
	}
	return f
}

// anchors returns those of all groups. c may be nil.
func (c *TakeClaims) anchors() (dirs []object.InodeID) {
	if c != nil {
		for _, g := range c.Groups {
			dirs = append(dirs, g.Anchors...)
		}
	}
	return dirs
}

func (s *state) takeClaims(c *TakeClaims) *Result {
	if s.holder.IsZero() || len(c.footprint()) > MaxClaimedInodes {
		return failf(object.KindInvalid, "a claim needs a holder, and has up to %d inodes", MaxClaimedInodes)
	}
	s.touched.claims = true
	s.recordClaimant()
	out := &Result{}
	for i := range c.Groups {
		g, refused := &c.Groups[i], Unclaimed{Group: i}
		refused.All = !s.claimAnchors(g)
		for j := 0; j < len(g.Files) && !refused.All; j++ {
			if r := s.inode(g.Files[j]); !s.mayClaimFile(g, r) {
				refused.Files = append(refused.Files, g.Files[j])
			} else if s.claimFile(g, r); r.Claim.Whole && len(g.Anchors) > 0 {
				refused.Apart = append(refused.Apart, g.Files[j])
			}
		}
		if refused.All || len(refused.Files) > 0 || len(refused.Apart) > 0 {
			out.Unclaimed = append(out.Unclaimed, refused)
		}
	}
	return out
}

// recordClaimant shows a later leader that the holder may have a queue; see View.HasReservedUpTo.
func (s *state) recordClaimant() {
	var session sessionRec
	if s.load(sessionKey(s.holder), &session); session.Claimed == 0 {
		session.Claimed = s.index
	}
	session.Seen = max(session.Seen, s.now)
	s.store(sessionKey(s.holder), &session)
}

// wholeClaim always has a new index, so that a late return of an earlier claim does not end it.
func (s *state) wholeClaim() Claim {
	return Claim{Holder: s.holder, Index: s.index, Batched: true, Whole: true}
}

// renewClaim gives a directory a claim of the kind that released mounts make, unless that would weaken
// the holder's own.
func (s *state) renewClaim(dir *inodeRec, batched bool) {
	if dir.Claim.isWholeOf(s.holder) {
		dir.Claim = s.wholeClaim()
	} else {
		dir.Claim = Claim{Holder: s.holder, Index: s.index, Batched: batched}
	}
}

func (c Claim) isWholeOf(holder HolderID) bool { return c.Whole && c.Holder == holder }

// storeClaim stores a record of which only the claim, the anchor or the trail has changed. No snapshot
// shows those.
func (s *state) storeClaim(r *inodeRec) {
	s.noteClaimOver(r)
	s.store(inodeKey(r.I.ID), r)
}

// mayClaim reports whether an inode, which may be nil, is surely in the group's bucket alone and has no
// intent. The end of that transaction would wait for the holder's log, and the log for the intent.
func (s *state) mayClaim(g *ClaimGroup, r *inodeRec) bool {
	return r != nil && r.I.Home() == g.Bucket && s.labels().Trusts(&r.I) &&
		r.Dead == nil && r.Hold == nil && r.Saving == nil && r.Reparenting == nil
}

// claimAnchors reports whether it has claimed the anchors of a group.
func (s *state) claimAnchors(g *ClaimGroup) bool {
	var anchors []*inodeRec
	for _, id := range g.Anchors {
		r := s.inode(id)
		if !s.mayClaim(g, r) || !r.I.IsDir() || r.I.Directory() != g.Dir || r.I.IsFragmented() != g.Split {
			return false
		}
		if split := r.I.Split; split != nil && (id != g.Dir || !split.Moved.All) { // it has other parts by now
			return false
		}
		anchors = append(anchors, r)
	}
	for _, r := range anchors {
		r.Claim = s.wholeClaim()
		s.beginTrail(r)
		s.storeClaim(r)
	}
	return true
}

func (s *state) mayClaimFile(g *ClaimGroup, r *inodeRec) bool {
	return s.mayClaim(g, r) && !r.I.IsDir() && r.I.Names() > 0 && !r.I.SSE.Customer() && !s.isLocked(r, false)
}

// claimFile claims a file of a group. The entry may be a late duplicate, so it takes away neither the anchor
// nor the claim by which the holder has the file from another directory.
func (s *state) claimFile(g *ClaimGroup, r *inodeRec) {
	claim, anchor := s.wholeClaim(), r.MarkedIn
	switch {
	case r.Claim.isWholeOf(s.holder):
	case slices.Contains(g.Anchors, anchor):
		claim = Claim{}
	case s.anchorClaim(r).isWholeOf(s.holder):
	case len(g.Anchors) > 0:
		claim, anchor = Claim{}, g.Anchors[0]
	default:
		anchor = 0
	}
	if began := s.beginTrail(r); began || r.Claim != claim || r.MarkedIn != anchor {
		r.Claim, r.MarkedIn = claim, anchor
		s.storeClaim(r)
	}
}

// anchorClaim returns the claim of a file's anchor. A file that has left the anchor's bucket has none.
func (s *state) anchorClaim(file *inodeRec) Claim {
	if file.MarkedIn == 0 {
		return Claim{}
	}
	if anchor := s.inode(file.MarkedIn); anchor != nil && anchor.I.Home() == file.I.Home() {
		return anchor.Claim
	}
	return Claim{}
}
