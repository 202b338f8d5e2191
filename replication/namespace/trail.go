package namespace

import (
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// From its first claim on, an inode keeps a trail of its changes, by which the log evaluates the
// conditions of queued steps. All of it is since formats.QueuedLog. See fs/internal/queue/DESIGN.md.

// maxTrail bounds the items of a trail.
const maxTrail = 8

// trail is encoded items, the oldest first. Each is an author (8 bytes) and three varints.
type trail []byte

// trailItem stands for some changes by one author.
type trailItem struct {
	author  uint64 // see authorOf
	last    uint64 // the index of the latest
	written Piece  // the hull of the bytes that they have changed; empty for attributes
}

// authorOf returns a holder's name in a trail. It is 0 for no holder, and for the changes of several.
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
func (t trail) with(next trailItem) (out trail) {
	items := t.items()
	n := len(items)
	switch {
	case n > 0 && items[n-1].author == next.author && (n == maxTrail || items[n-1].written.adjoins(next.written)):
		items[n-1] = items[n-1].merge(next)
	case n == maxTrail:
		i := oldestPair(items)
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
// no holder's change into another's.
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
	if n := len(items); n > 0 && items[n-1].author == authorOf(s.holder) {
		return false
	}
	// What came before the first claim needs no item: the holder's delegation has lasted since it saw the inode.
	r.Trail = r.Trail.with(trailItem{author: authorOf(s.holder)})
	return true
}

// extendTrail records this entry's change of an inode. written is empty unless it changes the content.
func (s *state) extendTrail(r *inodeRec, written Piece) {
	if len(r.Trail) == 0 && s.call != nil { // or the holder's next step would take this one for another client's
		s.beginTrail(r)
	}
	if len(r.Trail) > 0 {
		r.Trail = r.Trail.with(trailItem{author: authorOf(s.holder), last: s.index, written: written})
	}
}

// changedByOthers reports whether anybody but a holder has changed an inode after the entry seen. With
// within, only a change of those bytes counts.
func (r *inodeRec) changedByOthers(holder HolderID, seen uint64, within *Piece) bool {
	if len(r.Trail) == 0 {
		return r.I.Change > seen
	}
	return slices.ContainsFunc(r.Trail.items(), func(item trailItem) bool {
		return item.author != authorOf(holder) && item.last > seen && (within == nil || item.written.overlaps(*within))
	})
}
