package namespace

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An inode keeps a trail of its changes, by which the log evaluates the conditions of queued steps and of
// flushes. The trail begins with the inode's first claim, since formats.QueuedLog, or with a regular file's
// first change, since formats.Rules25. See "Late writes" in fs/DESIGN.md.

// maxTrail bounds the items of a trail.
const maxTrail = 8

// trail is encoded items, the oldest first. Each is an author (8 bytes) and three varints.
type trail []byte

// trailItem stands for some changes by one author.
type trailItem struct {
	author  uint64 // see Author.name; 0 also stands for the changes of several
	last    uint64 // the index of the latest
	written Piece  // the hull of the bytes that they have changed; empty for attributes
}

// Author is the client that an entry is for. Either field may be zero.
type Author struct {
	Holder HolderID
	Mount  uint64 // as in Command
}

func (s *state) author() Author { return Author{s.holder, s.mount} }

// name returns the author as a trail has it, or 0 if it is unknown.
func (a Author) name() uint64 { return cmp.Or(a.Mount, authorOf(a.Holder)) }

// made reports whether an item has only the author's changes.
func (a Author) made(item trailItem) bool {
	return item.author != 0 && (item.author == a.Mount || item.author == authorOf(a.Holder))
}

func authorOf(holder HolderID) uint64 { return binary.BigEndian.Uint64(holder[:]) }

func (t trail) items() (items []trailItem) {
	for len(t) > 8 {
		item := trailItem{author: binary.BigEndian.Uint64(t)}
		t = t[8:]
		var fields [3]uint64
		for i := range fields {
			value, size := binary.Uvarint(t)
			if size <= 0 {
				return items
			}
			fields[i], t = value, t[size:]
		}
		item.last, item.written = fields[0], Piece{int64(fields[1]), int64(fields[2])}
		items = append(items, item)
	}
	return items
}

// with returns the trail after another change. An item only ever grows, so that no change is forgotten.
// Since formats.Rules25, a full trail merges its oldest items, unless that would blame the change's author.
func (t trail) with(next trailItem, protocol uint64) (out trail) {
	items, exact := t.items(), formats.Rules25.In(protocol)
	n := len(items)
	continues := n > 0 && items[n-1].author == next.author
	switch {
	case continues && items[n-1].written.isEmpty(), continues && !exact && (n == maxTrail || items[n-1].written.adjoins(next.written)):
		items[n-1] = items[n-1].merge(next)
	case n == maxTrail:
		i := oldestPair(items)
		if exact && i > 1 && items[0].author != next.author && items[1].author != next.author { // that pair may be recent
			i = 0
		}
		items[i+1] = items[i].merge(items[i+1])
		items = append(slices.Delete(items, i, i+1), next)
	default:
		items = append(items, next)
	}
	for _, item := range items {
		out = binary.AppendUvarint(be64(out, item.author), item.last)
		out = binary.AppendUvarint(binary.AppendUvarint(out, uint64(item.written.From)), uint64(item.written.To))
	}
	return out
}

// oldestPair returns the first item whose successor has the same author, or else 0. Merging those two turns
// no author's change into another's.
func oldestPair(items []trailItem) int {
	for i := range items[1:] {
		if items[i].author == items[i+1].author {
			return i
		}
	}
	return 0
}

func (a trailItem) merge(later trailItem) trailItem {
	if later.last = max(a.last, later.last); a.author != later.author {
		later.author = 0
	}
	switch {
	case later.written.isEmpty():
		later.written = a.written
	case !a.written.isEmpty():
		later.written = Piece{min(a.written.From, later.written.From), max(a.written.To, later.written.To)}
	}
	return later
}

func (p Piece) isEmpty() bool { return p.From >= p.To }

// adjoins reports whether the hull of two pieces has no byte that neither has.
func (p Piece) adjoins(q Piece) bool {
	return p.isEmpty() || q.isEmpty() || p.From <= q.To && q.From <= p.To
}

func (p Piece) overlaps(q Piece) bool { return max(p.From, q.From) < min(p.To, q.To) }

// wholeFile has all bytes that a file can have.
var wholeFile = Piece{0, object.MaxFileSize}

// beginTrail must accompany a claim on an inode, and the birth of a claimed one. Its item keeps the
// changes from before the claim apart from later ones, and has no index, since it changes nothing. It
// reports whether the record has to be stored.
func (s *state) beginTrail(r *inodeRec) bool {
	items := r.Trail.items()
	if n := len(items); n > 0 && items[n-1].author == s.author().name() {
		return false
	}
	// What came before the first claim needs no item: the holder's delegation has lasted since it saw the inode.
	r.Trail = r.Trail.with(trailItem{author: s.author().name()}, s.protocol)
	return true
}

// extendTrail records this entry's change of an inode. written is empty unless it changes the content.
func (s *state) extendTrail(r *inodeRec, written Piece) {
	if len(r.Trail) == 0 && s.call != nil { // or the holder's next step would take this one for another client's
		s.beginTrail(r)
	}
	if len(r.Trail) > 0 || s.takesFlushes(r) {
		r.Trail = r.Trail.with(trailItem{author: s.author().name(), last: s.index, written: written}, s.protocol)
	}
}

// notePermissions records that this entry sets an inode's mode or owner.
func (s *state) notePermissions(r *inodeRec) {
	if s.takesFlushes(r) {
		r.PermissionTrail = r.PermissionTrail.with(trailItem{author: s.author().name(), last: s.index}, s.protocol)
	}
}

// takesFlushes reports whether a later entry may have a Flush of an inode.
func (s *state) takesFlushes(r *inodeRec) bool {
	return formats.Rules25.In(s.protocol) && r.I.Type == object.TypeRegular && r.I.DraftOf == 0
}

// changedByOthers reports whether anybody but an author has changed an inode after the entry seen. With
// within, only a change of those bytes counts.
func (r *inodeRec) changedByOthers(a Author, seen uint64, within *Piece) bool {
	if len(r.Trail) == 0 {
		return r.I.Change > seen
	}
	return slices.ContainsFunc(r.Trail.byOthers(a, seen), func(item trailItem) bool { return within == nil || item.written.overlaps(*within) })
}

// byOthers returns the items with a change after the entry seen by anybody but an author.
func (t trail) byOthers(a Author, seen uint64) []trailItem {
	return slices.DeleteFunc(t.items(), func(item trailItem) bool { return a.made(item) || item.last <= seen })
}
