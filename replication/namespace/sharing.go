package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Versions that share bytes form a chain in one partition, so that the bytes are charged once. See
// DESIGN.md. Since version 8 of the protocol.

// Origin is the file that a new inode is a copy of, with the content that it had when it was read.
type Origin struct {
	Inode   object.InodeID   `cbor:"1,keyasint"`
	Content object.ContentID `cbor:"2,keyasint"`
}

// Successor is a file that had, at a Version, all bytes of a noncurrent version but those in Unshared.
type Successor struct {
	Inode    object.InodeID `cbor:"1,keyasint"`
	Version  uint64         `cbor:"2,keyasint"`
	Unshared unshared       `cbor:"3,keyasint,omitzero"`
}

// NewSuccessor returns the Successor that is a file as it was read, and lacks nothing yet.
func NewSuccessor(file *object.Inode) *Successor {
	return &Successor{Inode: file.ID, Version: file.Version}
}

// Lacks notes that the file does not have the version's bytes [from, to).
func (s *Successor) Lacks(from, to int64) { s.Unshared.add(from, to) }

// Lacking returns how many bytes those are.
func (s *Successor) Lacking() int64 { return s.Unshared.bytes() }

// maxUnshared bounds the ranges in one inode's record.
const maxUnshared = 128

// unshared is the bytes of a version that its successor no longer has.
type unshared struct {
	Ranges [][2]int64 `cbor:"1,keyasint,omitempty"` // from and to, in order and apart
	Beyond int64      `cbor:"2,keyasint,omitempty"` // bytes that Ranges had no room for
}

func (u *unshared) bytes() int64 {
	sum := u.Beyond
	for _, r := range u.Ranges {
		sum += r[1] - r[0]
	}
	return sum
}

// add includes the bytes [from, to).
func (u *unshared) add(from, to int64) {
	if from >= to {
		return
	}
	first, _ := slices.BinarySearchFunc(u.Ranges, from, func(r [2]int64, at int64) int { return cmp.Compare(r[1], at) })
	end := first
	for ; end < len(u.Ranges) && u.Ranges[end][0] <= to; end++ {
		from, to = min(from, u.Ranges[end][0]), max(to, u.Ranges[end][1])
	}
	if end == first && len(u.Ranges) == maxUnshared {
		u.Beyond = min(u.Beyond+to-from, object.MaxFileSize)
		return
	}
	u.Ranges = slices.Replace(u.Ranges, first, end, [2]int64{from, to})
}

// neighbor is the inode at one side in a chain, or nil.
func (s *state) neighbor(id object.InodeID) *inodeRec {
	if id == 0 {
		return nil
	}
	return s.inode(id)
}

// origin is the file that a new inode still shares its bytes with, in the same bucket, or nil.
func (s *state) origin(o *Origin, copied *inodeRec) *inodeRec {
	if o == nil {
		return nil
	}
	r := s.inode(o.Inode)
	if r == nil || r.Unlinked || r.was.bucket == 0 || r.was.bucket != copied.was.bucket || r.I.Content != o.Content || r.I.Size < copied.I.Size {
		return nil
	}
	return r
}

// chainBefore makes a stored copy the version before its origin.
func (s *state) chainBefore(o *Origin, copied *inodeRec) {
	s.queueCopy(o, copied)
	r := s.origin(o, copied)
	if r == nil {
		return
	}
	if older := s.neighbor(r.I.Previous); older != nil {
		older.Next = copied.I.ID
		s.storeInode(older)
	}
	copied.I.Previous, copied.Next, r.I.Previous = r.I.Previous, r.I.ID, copied.I.ID
	s.storeInode(copied)
	s.storeInode(r)
}

// chainAfter makes a stored copy the version after its origin, unless that has a successor.
func (s *state) chainAfter(o *Origin, copied *inodeRec) {
	if r := s.origin(o, copied); r != nil && r.Next == 0 && r.I.Size == copied.I.Size {
		r.Next, copied.I.Previous = copied.I.ID, r.I.ID
		s.storeInode(r)
		s.storeInode(copied)
	}
}

// precede makes a stored version the one before a successor, which may be nil. It does nothing unless that joins
// the end of one chain to the start of another.
func (s *state) precede(r *inodeRec, to *Successor) {
	if to == nil || r.Next != 0 || !IsOnlyVersion(&r.I) || r.was.bucket == 0 {
		return
	}
	next := s.neighbor(to.Inode)
	if next == nil || next.Unlinked || next.I.Version != to.Version || next.was.bucket != r.was.bucket || next.I.Previous != 0 {
		return
	}
	if next.I.ID == r.I.ID || next.Next != 0 && r.I.Previous != 0 { // both may be in the same chain
		return
	}
	r.Next, r.Unshared, next.I.Previous = next.I.ID, to.Unshared, r.I.ID
	s.storeInode(r)
	s.storeInode(next)
}

// leaveChain joins an inode's neighbors. The caller stores the inode.
func (s *state) leaveChain(r *inodeRec) {
	if older := s.neighbor(r.I.Previous); older != nil {
		if older.Next = r.Next; r.Next == 0 {
			older.Unshared = unshared{}
		} else {
			older.Unshared.Beyond = min(older.Unshared.Beyond+r.Unshared.Beyond, object.MaxFileSize)
			for _, lost := range r.Unshared.Ranges {
				older.Unshared.add(lost[0], min(lost[1], older.I.Size))
			}
		}
		s.storeInode(older)
	}
	s.leaveSuccessor(r, r.I.Previous)
	r.I.Previous = 0
}

// leaveSuccessor has an inode charged in full, and gives its successor another predecessor. The
// caller stores the inode.
func (s *state) leaveSuccessor(r *inodeRec, predecessor object.InodeID) {
	if newer := s.neighbor(r.Next); newer != nil {
		newer.I.Previous = predecessor
		s.storeInode(newer)
	}
	r.Next, r.Unshared = 0, unshared{}
}

// diverge charges an inode that is written for bytes that its successor does not have. A noncurrent version,
// which a mirror builds from its successor, keeps the rest in common. The caller stores the inode.
func (s *state) diverge(r *inodeRec, written Piece) {
	if r.Next != 0 && IsOnlyVersion(&r.I) && formats.History.In(s.protocol) {
		r.Unshared.add(written.From, min(written.To, r.I.Size))
		return
	}
	s.leaveSuccessor(r, 0)
}

// unshare charges the version before a file for the bytes that the file is losing: those of had
// that lie in replaced.
func (s *state) unshare(r *inodeRec, had []Piece, replaced ...Piece) {
	older := s.neighbor(r.I.Previous)
	if older == nil {
		return
	}
	before := older.Unshared.bytes()
	for _, a := range had {
		for _, b := range replaced {
			older.Unshared.add(max(a.From, b.From), min(a.To, b.To, older.I.Size))
		}
	}
	if older.Unshared.bytes() != before {
		s.storeInode(older)
	}
}

// everything is the whole of any file.
func everything() []Piece { return []Piece{{0, object.MaxFileSize}} }
